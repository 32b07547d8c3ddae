//! One actor that delivers a question to very many others, which all answer with a delivery.

use odeon::prelude::*;

/// Returns the worker `probe survey VERSION`. The version `alone` lacks the respondents, so the questions wait.
pub fn worker(version: &str) -> odeon::Worker {
    match version {
        "alone" => odeon::worker![Survey],
        "renamed" => odeon::worker![Survey, renamed::Respondent],
        _ => odeon::worker![Survey, Respondent],
    }
}

/// Delivers the questions to the respondents in turn, and then thanks the first one.
#[message]
struct Begin {
    questions: u64,
    respondents: u64,
    bytes: usize,
}
#[message]
struct Question {
    text: String,
    number: u64,
}
#[message]
struct Thanks {
    questions: u64,
}
#[message]
struct Answer {
    number: u64,
    earlier: u64,
}
#[message(reply = Survey)]
struct Results;

#[data]
#[derive(Clone, Default)]
struct Survey {
    respondents: u64,
    answers: u64,
    /// The sum of the numbers of the answered questions.
    sum: u64,
    /// The answers that show a lost, repeated or overtaken question.
    wrong: u64,
}

#[actor("probe.survey", durable, transactional)]
impl Survey {
    fn begin(&mut self, Begin { questions, respondents, bytes }: Begin, ctx: &mut Context<Self>) {
        self.respondents = respondents;
        for number in 0..questions {
            let to = ctx.named::<Respondent>((number % respondents).to_string());
            ctx.deliver(&to, Question { text: "?".repeat(bytes), number });
        }
        ctx.deliver(&ctx.named::<Respondent>("0"), Thanks { questions });
    }

    fn answer(&mut self, Answer { number, earlier }: Answer) {
        self.answers += 1;
        self.sum += number;
        self.wrong += u64::from(earlier != number / self.respondents);
    }

    fn results(&self, _: Results) -> Self {
        self.clone()
    }
}

#[data]
#[derive(Default)]
struct Respondent {
    answered: u64,
}

#[actor("probe.respondent", durable, idle = "2s")]
impl Respondent {
    fn question(&mut self, Question { number, .. }: Question, ctx: &mut Context<Self>) {
        ctx.deliver(&ctx.named::<Survey>("a"), Answer { number, earlier: self.answered });
        self.answered += 1;
    }

    fn thanks(&mut self, _: Thanks) {}
}

mod renamed {
    use odeon::prelude::*;

    #[message]
    pub(super) struct Thanks {
        total: u64,
    }

    #[data]
    #[derive(Default)]
    pub(super) struct Respondent {}

    #[actor("probe.respondent", durable)]
    impl Respondent {
        fn question(&mut self, _: super::Question) {}

        fn thanks(&mut self, _: Thanks) {}
    }
}
