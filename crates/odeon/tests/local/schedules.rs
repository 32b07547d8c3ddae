//! Cron reminders, on a paused clock that begins in 2030.
#![allow(clippy::unwrap_used, reason = "a test's helpers may fail it")]

use jiff::{Timestamp, tz::TimeZone};
use odeon::{prelude::*, testing::TestSystem};

const DAY: Duration = Duration::from_secs(24 * 3600);

#[message]
struct Schedule(String, String);
#[message]
struct Fire;
#[message(reply = Vec<String>)]
struct TakeTimes;

#[data]
#[derive(Default)]
struct Report {
    schedule: Option<(String, String)>,
    times: Vec<String>,
}

#[actor("test.report", durable = "always", idle = "1m")]
impl Report {
    fn started(&mut self, ctx: &mut Context<Self>) -> odeon::Result {
        self.schedule.iter().try_for_each(|(expression, zone)| ctx.remind_cron("report", expression, zone, Fire))
    }

    fn schedule(&mut self, Schedule(expression, zone): Schedule, ctx: &mut Context<Self>) -> odeon::Result {
        ctx.remind_cron("report", &expression, &zone, Fire)?;
        self.schedule = Some((expression, zone));
        Ok(())
    }

    fn fire(&mut self, _: Fire, ctx: &mut Context<Self>) {
        let time = Timestamp::try_from(ctx.now()).unwrap().to_zoned_datetime(TimeZone::get("Europe/Berlin").unwrap());
        self.times.push(time.to_string()[5..16].to_owned());
    }

    fn take_times(&mut self, _: TakeTimes) -> Vec<String> {
        std::mem::take(&mut self.times)
    }
}

fn in_berlin(expression: &str) -> Schedule {
    Schedule(expression.into(), "Europe/Berlin".into())
}

/// The clocks skip 02:30 on 31 March, and show it twice on 27 October.
#[tokio::test]
async fn a_daily_schedule_fires_once_on_both_days_when_the_clocks_change() {
    for (days_before, expression, expected) in [
        (88, "30 2 * * *", ["03-30T02:30", "03-31T03:00", "04-01T02:30"]),
        (298, "30 2 * * *", ["10-26T02:30", "10-27T02:30", "10-28T02:30"]),
        (88, "0 9 * * *", ["03-30T09:00", "03-31T09:00", "04-01T09:00"]),
        (298, "0 9 * * *", ["10-26T09:00", "10-27T09:00", "10-28T09:00"]),
    ] {
        let system = TestSystem::new();
        system.advance(DAY * days_before).await;
        let report = system.named::<Report>("a");
        report.ask(in_berlin(expression)).await.unwrap();
        // The actor also sets its schedule again within the hour that is repeated.
        for _ in 0..3 * 24 {
            system.advance(DAY / 24).await;
            system.wake(&report).await.unwrap();
        }
        assert_eq!(report.ask(TakeTimes).await.unwrap(), expected);
    }
}

#[tokio::test]
async fn a_changed_schedule_replaces_the_reminder_and_an_invalid_one_does_not() {
    let system = TestSystem::new();
    let report = system.named::<Report>("a");
    for expression in ["5/15 * * * *", "*/60 9 * * *", "15 10 * * WED"] {
        report.ask(in_berlin(expression)).await.unwrap();
    }
    for (schedule, expected) in [
        (in_berlin("0 25 * * *"), "not a valid cron expression"),
        (in_berlin("*/90 * * * *"), "has the step 90"),
        (in_berlin("0 1,*/36 * * *"), "has the step 36"),
        (in_berlin(""), "not a valid cron expression"),
        (in_berlin("0 0 30 2 *"), "matches no future date"),
        (Schedule("@daily".into(), "Berlin".into()), "there is no time zone \"Berlin\""),
    ] {
        let error = report.ask(schedule).await.unwrap_err().to_string();
        assert!(error.contains(expected), "{error}");
    }
    system.advance(DAY * 7).await;
    assert_eq!(report.ask(TakeTimes).await.unwrap(), ["01-02T10:15"]);
}
