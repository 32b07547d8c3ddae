//! Tests messaging between two workers.

use super::{
    actors::{
        AskDouble, BACK, Double, Fail, ForwardDouble, ForwardGated, Gated, Hold, Holder, RELEASED, Record, Recorder,
        Seen, TellFail, TellGated, TellMany, Teller, Wait, WhoAsks, accepted, gate,
    },
    agent::{Agent, until},
    pair::{LONG, pair},
};
use odeon::{AskError, System, client::Admin};
use odeon_protocol::{
    Address, Reason, Time,
    control::{FromAgent, ToAgent},
    frame::{Class, Extension, Frame, Header, Kind},
    limits::FLOW_FIRST_WINDOW,
};
use std::{sync::atomic::Ordering, time::Duration};

#[tokio::test(flavor = "multi_thread")]
async fn tells_and_asks_cross_in_order_and_are_settled() {
    let pair = pair().await;
    let recorder = pair.recorder().await;
    let teller = pair.teller("order").await;
    const COUNT: u64 = 20_000;
    assert_eq!(
        teller.ask(TellMany { to: recorder.clone(), from: 0, count: COUNT }).timeout(LONG).await.unwrap(),
        COUNT
    );
    assert_eq!(teller.ask(AskDouble { to: recorder.clone(), n: 21 }).await.unwrap(), 42);
    let seen = recorder.ask(Seen).await.unwrap();
    assert!(seen.into_iter().eq(0..COUNT));
    pair.settled().await;
    let reports = pair.agent.frames(Kind::Settled);
    assert!(reports > 0 && reports < COUNT / 2, "{reports} reports for {COUNT} messages");
    assert_eq!(recorder.ask(Double { n: 4 }).await.unwrap(), 8);
}

/// The thread that reads the link runs the first actors that become ready, and one of them may block it indefinitely.
#[tokio::test(flavor = "multi_thread")]
async fn a_handler_that_blocks_its_thread_delays_no_other_actor() {
    let pair = pair().await;
    let recorder = pair.recorder().await;
    const HOLDERS: usize = 16;
    let mut holders = Vec::new();
    for n in 0..HOLDERS as u64 {
        let holder = pair.two.create::<Holder>(()).await.unwrap();
        pair.one.reference::<Holder>(holder.address()).tell(Hold).await.unwrap();
        // The other actors of that process still reply in the meantime.
        assert_eq!(recorder.ask(Double { n }).timeout(LONG).await.unwrap(), 2 * n);
        holders.push(holder);
    }
    until("all hold a thread", || pair.two.stats().blocking >= HOLDERS as u64).await;
    assert_eq!(recorder.ask(Double { n: 1 }).await.unwrap(), 2);
    *RELEASED.0.lock().unwrap() = true;
    RELEASED.1.notify_all();
    pair.settled().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_sequence_of_asks_needs_no_reports() {
    let pair = pair().await;
    let recorder = pair.recorder().await;
    let before = pair.agent.frames(Kind::Settled);
    for n in 0..500 {
        assert_eq!(recorder.ask(Double { n }).await.unwrap(), 2 * n);
    }
    assert_eq!(pair.agent.frames(Kind::Settled), before);
    assert_eq!(pair.agent.frames(Kind::Reply), 500);
    pair.settled().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_forwarded_ask_is_answered_by_its_final_receiver() {
    let pair = pair().await;
    let recorder = pair.recorder().await;
    // The asker is in the second worker, the forwarder is in the first, and the reply comes from the second.
    let teller = pair.two.reference::<Teller>(pair.teller("forward").await.address());
    let there = pair.two.reference::<Recorder>(recorder.address());
    assert_eq!(teller.ask(ForwardDouble { to: there, n: 8 }).await.unwrap(), 16);
    // The same ask from the forwarder's own worker.
    let teller = pair.teller("forward").await;
    assert_eq!(teller.ask(ForwardDouble { to: recorder, n: 9 }).await.unwrap(), 18);
    pair.settled().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn forwards_stay_in_order_if_their_reference_has_cached_an_earlier_instance() {
    let pair = pair().await;
    pair.agent.place_at(0);
    gate("cached").add_permits(1000);
    let gated = pair.one.named::<Gated>("cached");
    let teller = pair.teller("cached").await;
    for round in 0..3 {
        gated.ask(Seen).await.unwrap();
        pair.settled().await;
        teller.tell(ForwardGated { numbers: vec![2 * round, 2 * round + 1] }).await.unwrap();
        until("both are forwarded", || accepted("cached").load(Ordering::SeqCst) > round).await;
        pair.settled().await;
        assert_eq!(gated.ask(Seen).await.unwrap(), Vec::from_iter(0..2 * round + 2));
        gated.stop();
        until("only the teller is left", || pair.one.stats().actors == 1).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_slow_actor_delays_only_its_own_sender() {
    let pair = pair().await;
    pair.agent.place_at(1);
    let slow = pair.one.named::<Gated>("slow");
    let teller = pair.teller("slow").await;
    const COUNT: u64 = 2000;
    teller.tell(TellGated { to: slow.clone(), count: COUNT }).await.unwrap();
    let accepted = accepted("slow");
    until("the window is used up", || accepted.load(Ordering::SeqCst) == u64::from(FLOW_FIRST_WINDOW)).await;
    // Other senders are not blocked.
    let recorder = pair.recorder().await;
    for n in 0..50 {
        assert_eq!(recorder.ask(Double { n }).await.unwrap(), 2 * n);
    }
    assert_eq!(accepted.load(Ordering::SeqCst), u64::from(FLOW_FIRST_WINDOW));
    assert!(slow.try_tell(Record { n: 1 }).is_ok(), "another sender has a window of its own");
    gate("slow").add_permits(COUNT as usize + 1);
    until("all is accepted", || accepted.load(Ordering::SeqCst) == COUNT).await;
    let seen = slow.ask(Seen).await.unwrap();
    assert_eq!(seen.len() as u64, COUNT + 1);
    pair.settled().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_failed_tell_is_returned_and_a_failed_ask_reports_the_error() {
    let pair = pair().await;
    let recorder = pair.recorder().await;
    let teller = pair.teller("failed").await;
    teller.tell(TellFail { to: recorder.clone() }).await.unwrap();
    until("it came back", || BACK.lock().unwrap().get("failed").is_some_and(|back| back == &[(Reason::Failed, None)]))
        .await;
    let error = recorder.ask(Fail).await.unwrap_err();
    assert!(matches!(&error, AskError::Handler(text) if text.contains("on purpose")), "{error:?}");
    pair.settled().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn messages_to_an_exited_actor_are_returned() {
    let pair = pair().await;
    let recorder = pair.recorder().await;
    let teller = pair.teller("ended").await;
    assert_eq!(recorder.ask(Double { n: 1 }).await.unwrap(), 2);
    recorder.stop();
    let address = recorder.address();
    until("it has ended", || pair.two.stats().actors == 0).await;
    teller.ask(TellMany { to: pair.one.reference(address), from: 5, count: 2 }).await.unwrap();
    let want = [(Reason::NoSuchActor, Some(5)), (Reason::NoSuchActor, Some(6))];
    until("both came back", || BACK.lock().unwrap().get("ended").is_some_and(|back| back == &want)).await;
    let error = recorder.ask(Double { n: 1 }).await.unwrap_err();
    assert!(matches!(error, AskError::NoSuchActor(_)) && !error.may_have_run(), "{error:?}");
    pair.settled().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_failed_tell_of_a_program_is_returned_to_it() {
    let pair = pair().await;
    let client = System::connect_in(pair.agent.socket()).await.unwrap();
    let recorder = client.reference::<Recorder>(pair.recorder().await.address());
    let mut returned = client.returned().unwrap();
    recorder.tell(Fail).await.unwrap();
    let back = returned.next().await.unwrap();
    assert!(back.is::<Fail>() && back.reason() == Reason::Failed && back.may_have_run(), "{back:?}");
    recorder.stop();
    until("it has ended", || pair.two.stats().actors == 0).await;
    recorder.tell(Record { n: 9 }).await.unwrap();
    let mut back = returned.next().await.unwrap();
    assert_eq!((back.reason(), back.may_have_run()), (Reason::NoSuchActor, false));
    assert_eq!(back.to(), &recorder.address());
    assert_eq!(back.take::<Record>().unwrap().n, 9);
    assert_eq!((client.stats().dead_letters, client.stats().unheard), (2, 0));
    // An actor's tell is never returned to the program, even if the actor has exited since.
    let teller = pair.teller("program").await;
    let mut ours = pair.one.returned().unwrap();
    teller.ask(TellMany { to: pair.one.reference(recorder.address()), from: 5, count: 1 }).await.unwrap();
    until("it came back to its sender", || BACK.lock().unwrap().contains_key("program")).await;
    assert!(ours.try_next().is_none());
    pair.settled().await;
    client.stop().await;
    assert!(returned.next().await.is_none());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_process_reports_dead_letters_only_while_there_is_a_subscriber() {
    let pair = pair().await;
    let recorder = pair.one.create::<Recorder>(()).await.unwrap();
    let mut letters = pair.one.dead_letters().unwrap();
    let said = |wanted: ToAgent| move |process, message: &ToAgent| process == 0 && *message == wanted;
    until("it says that it listens", || pair.agent.was_told(said(ToAgent::ListenDeadLetters { listen: true }))).await;
    // The agent has not announced a subscriber.
    recorder.tell(Fail).await.unwrap();
    until("it came back", || pair.one.stats().dead_letters == 1).await;
    pair.agent.say(0, &FromAgent::DeadLettersWanted { wanted: true });
    let told = |process, message: &ToAgent| process == 0 && matches!(message, ToAgent::DeadLetter(_));
    until("it tells of one", || {
        assert!(recorder.try_tell(Fail).is_ok());
        pair.agent.was_told(told)
    })
    .await;
    assert!(pair.agent.was_told(|_, message| {
        matches!(message, ToAgent::DeadLetter(letter) if letter.message.ends_with(".Fail") && letter.may_have_run)
    }));
    assert!(letters.try_next().is_none(), "what is heard comes from the agent");
    let frame = Frame::new(Header::new(Kind::Returned), &[Extension::Message("t.Lost")], b"{}");
    let letter = odeon::DeadLetter::of_frame(&frame, "h2");
    pair.agent.say(0, &FromAgent::DeadLetter(Box::new(letter.clone())));
    assert_eq!(letters.next().await.unwrap(), letter);
    drop(letters);
    until("it says that it does not", || pair.agent.was_told(said(ToAgent::ListenDeadLetters { listen: false }))).await;
    let mut letters = pair.one.dead_letters().unwrap();
    pair.agent.cut(0);
    assert!(letters.next().await.is_none(), "without an agent nothing is heard");
}

#[tokio::test(flavor = "multi_thread")]
async fn messages_for_an_actor_that_becomes_dormant_survive_its_stop() {
    let pair = pair().await;
    pair.agent.place_at(1);
    let gated = pair.one.named::<Gated>("rest");
    let teller = pair.teller("rest").await;
    teller.tell(TellGated { to: gated.clone(), count: 100 }).await.unwrap();
    let accepted = accepted("rest");
    until("all is on its way", || accepted.load(Ordering::SeqCst) == 100).await;
    let started = |process, message: &ToAgent| process == 1 && matches!(message, ToAgent::Started { .. });
    until("it has started", || pair.agent.was_told(started)).await;
    gate("rest").add_permits(10);
    // The actor stops after its queued messages. Later messages go to the next instance, on the other worker.
    gated.stop();
    pair.agent.place_at(0);
    teller.tell(TellGated { to: gated.clone(), count: 100 }).await.unwrap();
    gate("rest").add_permits(1000);
    until("all is accepted", || accepted.load(Ordering::SeqCst) == 200).await;
    until("all is handled", || pair.one.stats().flows == 0 && pair.two.stats().flows == 0).await;
    let seen = gated.ask(Seen).await.unwrap();
    assert!(seen.into_iter().eq((0..100).chain(0..100)));
    for process in 0..2 {
        let told = |fits: fn(&ToAgent) -> bool| pair.agent.was_told(|from, message| from == process && fits(message));
        let stopping = told(|message| matches!(message, ToAgent::Stopping { .. }));
        let ended = told(|message| matches!(message, ToAgent::Ended { .. }));
        assert_eq!((stopping, ended), (process == 1, process == 1), "{process}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn unhandled_messages_of_a_killed_actor_go_to_its_next_instance() {
    let pair = pair().await;
    pair.agent.place_at(1);
    let gated = pair.one.named::<Gated>("killed");
    let teller = pair.teller("killed").await;
    teller.tell(TellGated { to: gated.clone(), count: 50 }).await.unwrap();
    let accepted = accepted("killed");
    until("all is on its way", || accepted.load(Ordering::SeqCst) == 50).await;
    gate("killed").add_permits(10);
    until("ten were handled", || gate("killed").available_permits() == 0).await;
    gated.kill();
    until("it has ended", || pair.agent.was_told(|_, message| matches!(message, ToAgent::Ended { .. }))).await;
    gate("killed").add_permits(1000);
    let seen = gated.ask(Seen).timeout(LONG).await.unwrap();
    let cut_off = [(Reason::ActorStopped, None)];
    // No message is returned if the actor was killed between the tenth message and the next.
    let had_none = seen.len() == 40;
    until("what it had in hand comes back", || {
        had_none || BACK.lock().unwrap().get("killed").is_some_and(|back| *back == cut_off)
    })
    .await;
    // The killed instance has lost its state, and the message that it was handling was returned.
    assert!(seen.len() >= 39, "{seen:?}");
    assert!(seen.windows(2).all(|pair| pair[0] + 1 == pair[1]) && seen.last() == Some(&49), "{seen:?}");
    pair.settled().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lost_worker_fails_asks_and_frees_its_senders() {
    let pair = pair().await;
    pair.agent.place_at(1);
    pair.agent.say(0, &FromAgent::DeadLettersWanted { wanted: true });
    let gated = pair.one.named::<Gated>("lost");
    let teller = pair.teller("lost").await;
    teller.tell(TellGated { to: gated.clone(), count: 300 }).await.unwrap();
    let accepted = accepted("lost");
    until("the window is used up", || accepted.load(Ordering::SeqCst) == u64::from(FLOW_FIRST_WINDOW)).await;
    let asking = gated.clone();
    let ask = tokio::spawn(async move { asking.ask(Wait).timeout(LONG).await });
    until("the ask is under way", || pair.agent.frames(Kind::Ask) == 1).await;
    pair.agent.cut(1);
    let error = ask.await.unwrap().unwrap_err();
    assert!(matches!(error, AskError::WorkerLost { may_have_run: true, .. }), "{error:?}");
    let letter = |_, message: &ToAgent| {
        matches!(message, ToAgent::DeadLetter(letter)
            if letter.count > 1 && letter.message.is_empty() && letter.may_have_run && letter.reason == Reason::WorkerLost)
    };
    until("one letter tells how many were lost", || pair.agent.was_told(letter)).await;
    until("the teller goes on", || {
        pair.one.stats().flows == 0 || accepted.load(Ordering::SeqCst) > u64::from(FLOW_FIRST_WINDOW)
    })
    .await;
    assert!(pair.one.stats().unsettled >= u64::from(FLOW_FIRST_WINDOW));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_process_reports_the_loss_of_its_agent() {
    let pair = pair().await;
    pair.agent.place_at(1);
    let gated = pair.one.named::<Gated>("alone");
    let asking = gated.clone();
    let ask = tokio::spawn(async move { asking.ask(Wait).timeout(LONG).await });
    until("the ask is under way", || pair.agent.frames(Kind::Ask) == 1).await;
    pair.agent.cut(0);
    let error = ask.await.unwrap().unwrap_err();
    assert!(matches!(error, AskError::Unreachable { may_have_run: true, .. }), "{error:?}");
    let error = gated.ask(Seen).await.unwrap_err();
    assert!(matches!(error, AskError::Unreachable { may_have_run: false, .. }), "{error:?}");
    assert!(gated.try_tell(Record { n: 1 }).is_err());
    assert!(pair.one.find::<Gated>("alone").await.is_err());
}

#[tokio::test(flavor = "multi_thread")]
async fn an_ask_in_flight_reports_why_the_agent_has_refused_its_process() {
    let pair = pair().await;
    pair.agent.place_at(1);
    let gated = pair.one.named::<Gated>("revocation");
    let ask = tokio::spawn(async move { gated.ask(Wait).timeout(LONG).await });
    until("the ask is in flight", || pair.agent.frames(Kind::Ask) == 1).await;
    pair.agent.say(0, &FromAgent::Refused { text: "the token was revoked".to_owned() });
    let error = ask.await.unwrap().unwrap_err();
    assert!(matches!(error, AskError::Unreachable { may_have_run: true, .. }), "{error:?}");
    assert!(error.to_string().contains("the token was revoked"), "{error}");
}

#[tokio::test(flavor = "multi_thread")]
async fn each_senders_order_is_kept_while_a_name_changes_its_holder() {
    let pair = pair().await;
    let gated = pair.one.named::<Gated>("flip");
    let teller = pair.teller("flip").await;
    gate("flip").add_permits(1_000_000);
    for round in 0..6 {
        pair.agent.place_at(round % 2);
        teller.tell(TellGated { to: gated.clone(), count: 300 }).await.unwrap();
        gated.stop();
        // Without a pause, most stops would reach the same instance.
        tokio::time::sleep(Duration::from_micros(500)).await;
    }
    let accepted = accepted("flip");
    until("all is accepted", || accepted.load(Ordering::SeqCst) == 1800).await;
    let expected: Vec<_> = (0..6).flat_map(|_| 0..300).collect();
    let begun = std::time::Instant::now();
    loop {
        let seen = gated.ask(Seen).timeout(LONG).await.unwrap();
        if seen.len() >= expected.len() {
            let wrong = seen.iter().zip(&expected).position(|(one, two)| one != two);
            assert_eq!((seen.len(), wrong), (expected.len(), None), "{:?}", wrong.map(|at| &seen[at..at + 5]));
            break;
        }
        assert!(begun.elapsed() < LONG, "{} of {}", seen.len(), expected.len());
    }
    pair.settled().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn named_actors_pause_while_their_hosts_lease_is_in_doubt() {
    let pair = pair().await;
    pair.agent.place_at(1);
    let gated = pair.one.named::<Gated>("lease");
    gate("lease").add_permits(1000);
    assert!(gated.ask(Seen).await.unwrap().is_empty());
    let nameless = pair.recorder().await;
    let lease = |pause_at| FromAgent::Lease { pause_at, kill_at: Time::from_nanos(u64::MAX) };
    pair.agent.say(1, &lease(Time::from_nanos(1)));
    let asked = tokio::spawn(gated.ask(Seen).timeout(LONG));
    for n in 0..20 {
        assert_eq!(nameless.ask(Double { n }).await.unwrap(), 2 * n, "nameless actors go on");
    }
    assert!(!asked.is_finished());
    pair.agent.say(1, &lease(Time::from_nanos(u64::MAX / 2)));
    assert!(asked.await.unwrap().unwrap().is_empty());
}

#[tokio::test(flavor = "multi_thread")]
async fn external_clients_can_send_json() {
    let pair = pair().await;
    let admin = Admin::over(pair.agent.socket()).await.unwrap();
    let recorder = pair.recorder().await;
    let target: Address = recorder.address();
    assert_eq!(admin.ask_json(&target, "Double", r#"{"n": 4}"#, LONG).await.unwrap(), "8");
    assert_eq!(admin.ask_json(&target, "runtime.Double", r#"{"n": 5}"#, LONG).await.unwrap(), "10");
    assert!(admin.tell_json(&target, "Record", r#"{"n": 3}"#, LONG).await.unwrap());
    for empty in ["", "null", "{}"] {
        assert_eq!(admin.ask_json(&target, "Seen", empty, LONG).await.unwrap(), "[3]", "{empty:?}");
    }
    let failure = admin.ask_json(&target, "Double", r#"{"n": "x"}"#, LONG).await.unwrap_err();
    assert_eq!((failure.reason, failure.may_have_run), (Reason::Decode, false));
    let failure = admin.ask_json(&target, "Dubble", "{}", LONG).await.unwrap_err();
    assert_eq!(failure.reason, Reason::Unsupported);
    assert!(failure.text.contains("runtime.Double"), "{}", failure.text);
    let failure = admin.tell_json(&target, "Fail", "{}", LONG).await.unwrap_err();
    assert_eq!(failure.reason, Reason::Failed);
    let nobody: Address = "odeon:a9.1.12345".parse().unwrap();
    assert_eq!(admin.ask_json(&nobody, "Seen", "", LONG).await.unwrap_err().reason, Reason::NoSuchActor);
    // A forwarded ask stays in JSON on every hop.
    let teller = pair.one.create::<Teller>("json".to_owned()).await.unwrap();
    let body = format!(r#"{{"to": "{target}", "n": 11}}"#);
    assert_eq!(admin.ask_json(&teller.address(), "ForwardDouble", &body, LONG).await.unwrap(), "22");
    assert_eq!(admin.admin(r#"{"command":"hosts"}"#).await.unwrap(), r#"{"command":"hosts"}"#);
    pair.agent.cut(2);
    assert_eq!(admin.admin("{}").await.unwrap_err().reason, Reason::Unreachable);
}

#[tokio::test(flavor = "multi_thread")]
async fn restless_systems_behave_the_same() {
    let agent = Agent::new();
    let worker = || odeon::worker![Recorder, Gated, Teller].restless(true);
    let one = worker().attach(agent.socket()).await.unwrap();
    let two = worker().attach(agent.socket()).await.unwrap();
    agent.place_at(1);
    let recorder = one.create::<Recorder>(()).global_name("restless").await.unwrap();
    let teller = one.create::<Teller>("restless".to_owned()).await.unwrap();
    teller.ask(TellMany { to: recorder.clone(), from: 0, count: 1000 }).timeout(LONG).await.unwrap();
    assert!(recorder.ask(Seen).await.unwrap().into_iter().eq(0..1000));
    let near = two.find_name::<Recorder>("restless").await.unwrap().unwrap();
    assert_eq!(near.ask(Double { n: 3 }).await.unwrap(), 6);
    assert!(recorder.ask(WhoAsks).await.unwrap().starts_with("odeon:a9.1."));
    until("all is settled", || one.stats().flows == 0 && two.stats().flows == 0).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_local_named_actor_is_reached_without_the_agent() {
    let pair = pair().await;
    pair.agent.place_at(0);
    let gated = pair.one.named::<Gated>("here");
    gate("here").add_permits(1000);
    assert!(gated.ask(Seen).await.unwrap().is_empty());
    pair.settled().await;
    let before = pair.agent.frames(Kind::Tell) + pair.agent.frames(Kind::Ask);
    for n in 0..100 {
        gated.tell(Record { n }).await.unwrap();
    }
    assert!(gated.ask(Seen).await.unwrap().into_iter().eq(0..100));
    assert_eq!(pair.agent.frames(Kind::Tell) + pair.agent.frames(Kind::Ask), before);
    // A message from the other worker goes through the agent.
    assert_eq!(pair.two.named::<Gated>("here").ask(Seen).await.unwrap().len(), 100);
}

#[tokio::test(flavor = "multi_thread")]
async fn garbage_from_the_agent_ends_the_link_and_nothing_else() {
    let pair = pair().await;
    let recorder = pair.recorder().await;
    assert_eq!(recorder.ask(Double { n: 1 }).await.unwrap(), 2);
    // Frames that are well-formed but meaningless are ignored.
    let to = recorder.address().to_string().parse::<Address>().unwrap();
    let Address::Direct(place) = to else { panic!("{to}") };
    const NONE: &[Extension<'_>] = &[];
    for kind in [Kind::Reply, Kind::Failure, Kind::Returned, Kind::Settled, Kind::Tell, Kind::Ask] {
        for type_id in [0, 1] {
            let header = Header { to: place, from: place, flow: 9, correlation: 77, type_id, ..Header::new(kind) };
            pair.agent.push_raw(1, Frame::new(header, NONE, &[0xff; 9]).bytes());
        }
    }
    assert_eq!(recorder.ask(Double { n: 2 }).await.unwrap(), 4);
    // A control message that cannot be decoded closes the link.
    let header = Header { class: Class::Urgent, ..Header::new(Kind::Control) };
    pair.agent.push_raw(1, Frame::new(header, NONE, &[0xff; 9]).bytes());
    let error = recorder.ask(Double { n: 3 }).timeout(LONG).await.unwrap_err();
    assert!(matches!(error, AskError::WorkerLost { .. } | AskError::NoSuchActor(_)), "{error:?}");
}
