use super::*;
use crate::testing::{boot, claim, claim_of, declaration, founded, joiner, named, node, place};
use odeon_protocol::{
    control::{OnStop, Policy},
    limits::{ARGS_BYTES_MAX, FORMER_MEMBERS_KEPT, HOSTS_MAX, NAME_BYTES_MAX, TOKENS_MAX},
};
use proptest::prelude::*;

fn answer(directory: &mut Directory, command: Command) -> Answer {
    directory.apply(&command).answer
}

fn token(id: u64, role: Role, uses: Option<u32>) -> Command {
    let token = Token { id: TokenId(id), role, admin: false, expires: 1_000, uses };
    Command::CreateToken { token, secret: Secret(vec![7; 32]), now: 0 }
}

fn admit(token: u64, joiner: Joiner) -> Command {
    Command::Admit { token: TokenId(token), joiner, now: 10 }
}

/// Three hosts, each in incarnation 1.
fn three() -> Directory {
    let mut directory = founded();
    answer(&mut directory, token(1, Role::Voter, None));
    for host in 2..=3 {
        let admitted = answer(&mut directory, admit(1, joiner(host)));
        assert!(matches!(admitted, Answer::Admitted(_)), "{admitted:?}");
    }
    directory
}

fn granted(answer: Answer) -> u64 {
    match answer {
        Answer::Granted { epoch, .. } => epoch,
        other => panic!("not granted: {other:?}"),
    }
}

fn denied(answer: Answer) -> Denied {
    match answer {
        Answer::Denied(denied) => denied,
        other => panic!("not denied: {other:?}"),
    }
}

#[test]
fn nothing_happens_before_the_founding_and_it_happens_once() {
    let mut directory = Directory::default();
    assert_eq!(denied(answer(&mut directory, claim(1, "a", 1, 0))), Denied::NotFounded);
    directory = founded();
    let again = Command::Found {
        convention: directory.convention().unwrap().clone(),
        ca_key: Secret(vec![9]),
        founder: joiner(1),
    };
    assert!(matches!(answer(&mut directory, again), Answer::Admitted(_)));
    let other = Command::Found {
        convention: directory.convention().unwrap().clone(),
        ca_key: Secret(vec![9]),
        founder: joiner(2),
    };
    assert!(matches!(denied(answer(&mut directory, other)), Denied::Founded(_)));
    assert_eq!(directory.ca_key(), Some(&Secret(vec![1, 2, 3])), "a repetition leaves the key");
}

#[test]
fn a_token_admits_hosts_up_to_its_use_limit() {
    let mut directory = founded();
    answer(&mut directory, token(1, Role::Member, Some(1)));
    let member = |host| Joiner { role: Role::Member, ..joiner(host) };
    assert!(matches!(answer(&mut directory, admit(1, member(2))), Answer::Admitted(_)));
    assert_eq!(directory.token(TokenId(1)).unwrap().uses, Some(0));
    let repeated = answer(&mut directory, admit(1, member(2)));
    assert!(matches!(repeated, Answer::Admitted(_)), "a repeated join costs no use: {repeated:?}");
    assert_eq!(denied(answer(&mut directory, admit(1, member(3)))), Denied::TokenUsedUp(TokenId(1)));
}

#[test]
fn a_token_is_refused_if_unknown_expired_revoked_or_for_another_role() {
    let mut directory = founded();
    answer(&mut directory, token(1, Role::Member, None));
    assert!(matches!(denied(answer(&mut directory, admit(1, joiner(2)))), Denied::TokenRole { .. }));
    assert_eq!(denied(answer(&mut directory, admit(9, joiner(2)))), Denied::TokenUnknown(TokenId(9)));
    let late = Command::Admit { token: TokenId(1), joiner: Joiner { role: Role::Member, ..joiner(2) }, now: 1_000 };
    assert_eq!(denied(answer(&mut directory, late)), Denied::TokenExpired(TokenId(1)));
    answer(&mut directory, Command::RevokeToken { token: TokenId(1) });
    assert_eq!(denied(answer(&mut directory, admit(1, joiner(2)))), Denied::TokenUnknown(TokenId(1)));
    assert_eq!(directory.token_secret(TokenId(1)), None, "a revoked token's secret is gone");
}

#[test]
fn expired_tokens_are_forgotten_when_one_is_made() {
    let mut directory = founded();
    answer(&mut directory, token(1, Role::Member, None));
    let fresh = Token { id: TokenId(2), role: Role::Member, admin: false, expires: 9_000, uses: None };
    answer(&mut directory, Command::CreateToken { token: fresh, secret: Secret(vec![1]), now: 1_000 });
    assert_eq!(directory.tokens().map(|token| token.id).collect::<Vec<_>>(), [TokenId(2)]);
}

#[test]
fn a_host_name_is_unique() {
    let mut directory = three();
    let twin = Joiner { name: "host-2".to_owned(), ..joiner(4) };
    let refused = denied(answer(&mut directory, admit(1, twin.clone())));
    assert_eq!(refused, Denied::HostNameTaken { name: "host-2".to_owned(), node: node(2) });
    answer(&mut directory, Command::Leave { node: node(2) });
    assert!(matches!(answer(&mut directory, admit(1, twin)), Answer::Admitted(_)), "its holder has left");
}

#[test]
fn a_second_key_under_a_node_id_is_refused() {
    let mut directory = three();
    let thief = Joiner { key_hash: [99; 32], ..joiner(2) };
    assert_eq!(denied(answer(&mut directory, admit(1, thief))), Denied::KeyDiffers(node(2)));
}

#[test]
fn an_evicted_host_stays_out_and_keeps_its_names_until_its_lease_expires() {
    let mut directory = three();
    granted(answer(&mut directory, claim(1, "a", 2, 0)));
    answer(&mut directory, Command::Evict { node: node(2) });
    assert!(matches!(answer(&mut directory, claim(2, "a", 3, 0)), Answer::Held(_)));
    assert!(matches!(denied(answer(&mut directory, claim(3, "b", 2, 0))), Denied::Evicted { .. }));
    assert!(matches!(denied(answer(&mut directory, admit(1, joiner(2)))), Denied::Evicted { .. }));
    answer(&mut directory, Command::LeaseLost { node: node(2), generation: 1 });
    assert_eq!(granted(answer(&mut directory, claim(4, "a", 3, 1))), 2);
    assert_eq!(directory.hosts().count(), 2);
}

#[test]
fn the_last_host_that_may_vote_stays_while_others_do() {
    let mut directory = founded();
    assert_eq!(directory.may_leave(node(1)), Ok(()), "the only member may end the cluster");
    let member = Token { id: TokenId(7), role: Role::Member, admin: false, expires: 1_000, uses: None };
    answer(&mut directory, Command::CreateToken { token: member, secret: Secret(vec![7]), now: 1 });
    answer(&mut directory, admit(7, Joiner { role: Role::Member, ..joiner(2) }));
    let only = Denied::OnlyVoter("host-1".to_owned());
    for command in [Command::Leave { node: node(1) }, Command::Evict { node: node(1) }] {
        assert_eq!(denied(answer(&mut directory, command)), only);
    }
    let voter = Token { id: TokenId(8), role: Role::Voter, admin: false, expires: 1_000, uses: None };
    answer(&mut directory, Command::CreateToken { token: voter, secret: Secret(vec![8]), now: 1 });
    answer(&mut directory, admit(8, joiner(3)));
    answer(&mut directory, Command::HostDead { node: node(3), boot: boot(1) });
    assert_eq!(directory.may_leave(node(1)), Err(only), "a dead host votes for nothing");
    let back = Command::BootStarted {
        node: node(3),
        boot: boot(2),
        address: String::new(),
        revision: Revision::FIRST,
        witness: true,
    };
    answer(&mut directory, back);
    assert!(directory.member(node(3)).unwrap().witness, "as it was started last");
    assert_eq!(answer(&mut directory, Command::Leave { node: node(1) }), Answer::Done);
}

#[test]
fn a_name_is_claimed_started_stopped_and_free_again() {
    let mut directory = three();
    let epoch = granted(answer(&mut directory, claim(1, "a", 2, 0)));
    assert_eq!(directory.name("a").unwrap().state, NameState::Starting);
    assert_eq!(answer(&mut directory, Command::Started { name: "a".into(), epoch }), Answer::Done);
    assert_eq!(directory.name("a").unwrap().state, NameState::Live);
    let Answer::Held(record) = answer(&mut directory, claim(2, "a", 3, 0)) else { panic!("granted twice") };
    assert_eq!((record.holder, record.epoch), (Some(place(2, 1)), epoch));
    let stop = Command::Released { name: "a".into(), epoch, dormant: false };
    assert_eq!(answer(&mut directory, stop.clone()), Answer::Done);
    assert_eq!(directory.name("a"), None);
    assert_eq!(answer(&mut directory, stop), Answer::Done, "repeated");
    assert_eq!(granted(answer(&mut directory, claim(3, "a", 3, 0))), epoch + 1);
}

#[test]
fn only_the_holder_can_report_on_a_grant() {
    let mut directory = three();
    let epoch = granted(answer(&mut directory, claim(1, "a", 2, 0)));
    let name = named("a");
    let reports = |epoch| {
        let name = || name.clone();
        let released = Command::Released { name: name(), epoch, dormant: false };
        [Command::Started { name: name(), epoch }, Command::StartFailed { name: name(), epoch }, released]
    };
    let given_up = Command::GivenUp { name: name.clone(), epoch };
    for report in reports(epoch).iter().chain([&given_up]) {
        assert_eq!([2, 3].map(|host| directory.may_report(node(host), report)), [true, false], "{report:?}");
    }
    // Any host may send a report about an instance that has ended, and is told that it has ended.
    answer(&mut directory, Command::GivenUp { name: name.clone(), epoch });
    assert!(reports(epoch).iter().all(|report| directory.may_report(node(2), report)));
    assert!(directory.may_report(node(3), &Command::Leave { node: node(3) }), "that is for others to check");
}

#[test]
fn a_failed_start_frees_the_name() {
    let mut directory = three();
    let epoch = granted(answer(&mut directory, claim(1, "a", 2, 0)));
    let failed = Command::StartFailed { name: "a".into(), epoch };
    assert_eq!(answer(&mut directory, failed.clone()), Answer::Done);
    assert_eq!(directory.name("a"), None);
    let second = granted(answer(&mut directory, claim(2, "a", 3, 0)));
    assert!(matches!(answer(&mut directory, failed), Answer::Changed { .. }), "it is not that grant's name any more");
    assert_eq!(directory.name("a").unwrap().epoch, second);
}

/// A database may be briefly unavailable after a failover. The next message retries with the previous arguments.
#[test]
fn a_name_whose_actor_has_run_outlives_a_start_that_fails() {
    let mut directory = three();
    let epoch = granted(answer(&mut directory, claim(1, "a", 2, 0)));
    answer(&mut directory, Command::Started { name: "a".into(), epoch });
    answer(&mut directory, Command::LeaseLost { node: node(2), generation: 1 });
    let epoch = granted(answer(&mut directory, claim(2, "a", 3, epoch)));
    let failed = Command::StartFailed { name: "a".into(), epoch };
    assert_eq!([(); 2].map(|()| answer(&mut directory, failed.clone())), [Answer::Done, Answer::Done]);
    let record = directory.name("a").unwrap();
    assert_eq!((record.state, record.holder, &*record.declaration), (NameState::Dormant, None, &declaration()));
}

#[test]
fn a_new_creation_of_a_dormant_name_replaces_its_declaration() {
    let mut directory = three();
    let epoch = granted(answer(&mut directory, claim(1, "a", 2, 0)));
    answer(&mut directory, Command::Started { name: "a".into(), epoch });
    answer(&mut directory, Command::Released { name: "a".into(), epoch, dormant: true });
    let reclaim = |request, epoch_seen| {
        let declaration = Declaration { args: b"other".to_vec(), ..declaration() };
        Command::Claim(Claim { declaration: declaration.into(), ..claim_of(request, "a", 3, epoch_seen) })
    };
    assert!(matches!(answer(&mut directory, reclaim(1, 0)), Answer::Changed { .. }), "the claimant must be told");
    let second = granted(answer(&mut directory, reclaim(2, epoch)));
    assert_eq!(directory.name("a").unwrap().declaration.args, b"other");
    answer(&mut directory, Command::StartFailed { name: "a".into(), epoch: second });
    let record = directory.name("a").unwrap();
    assert_eq!((record.state, &*record.declaration), (NameState::Dormant, &declaration()), "the old one stays dormant");
    let second = granted(answer(&mut directory, reclaim(5, second)));
    answer(&mut directory, Command::Released { name: "a".into(), epoch: second, dormant: false });
    assert_eq!(*directory.name("a").unwrap().declaration, declaration(), "also where there is no such actor");
    let third = granted(answer(&mut directory, reclaim(3, second)));
    answer(&mut directory, Command::Started { name: "a".into(), epoch: third });
    answer(&mut directory, Command::LeaseLost { node: node(3), generation: 1 });
    let fourth = granted(answer(&mut directory, claim(4, "a", 2, third)));
    answer(&mut directory, Command::StartFailed { name: "a".into(), epoch: fourth });
    assert_eq!(directory.name("a").unwrap().declaration.args, b"other", "it has run");
}

/// The name has to stay, because its creator may have been notified that the actor runs.
#[test]
fn a_name_whose_host_was_lost_while_it_started_outlives_a_start_that_fails() {
    let mut directory = three();
    let epoch = granted(answer(&mut directory, claim(1, "a", 2, 0)));
    answer(&mut directory, Command::LeaseLost { node: node(2), generation: 1 });
    let epoch = granted(answer(&mut directory, claim(2, "a", 3, epoch)));
    answer(&mut directory, Command::StartFailed { name: "a".into(), epoch });
    assert_eq!(directory.name("a").unwrap().state, NameState::Dormant);
}

#[test]
fn a_name_without_a_holder_can_be_forgotten() {
    let mut directory = three();
    let epoch = granted(answer(&mut directory, claim(1, "a", 2, 0)));
    let forget = |epoch| Command::Forget { name: "a".into(), epoch };
    assert!(matches!(answer(&mut directory, forget(epoch)), Answer::Changed { .. }), "it is held");
    answer(&mut directory, Command::Released { name: "a".into(), epoch, dormant: true });
    assert!(matches!(answer(&mut directory, forget(epoch + 1)), Answer::Changed { .. }));
    assert_eq!([(); 2].map(|()| answer(&mut directory, forget(epoch))), [Answer::Done, Answer::Done]);
    assert_eq!(directory.name("a"), None);
}

#[test]
fn a_dormant_name_keeps_its_declaration_until_a_claimant_has_seen_it() {
    let mut directory = three();
    let epoch = granted(answer(&mut directory, claim(1, "a", 2, 0)));
    answer(&mut directory, Command::Released { name: "a".into(), epoch, dormant: true });
    let record = directory.name("a").unwrap();
    assert_eq!((record.state, record.holder, record.host), (NameState::Dormant, None, node(2)));
    let mut other = claim_of(2, "a", 3, 0);
    Arc::make_mut(&mut other.declaration).args = b"other".to_vec();
    let Answer::Changed { record: Some(record) } = answer(&mut directory, Command::Claim(other.clone())) else {
        panic!("granted to a claimant that has not seen what to start")
    };
    assert_eq!(*record.declaration, declaration());
    let seen = Claim { request: claim_of(3, "a", 3, 0).request, epoch_seen: record.epoch, ..other };
    assert_eq!(granted(answer(&mut directory, Command::Claim(seen))), epoch + 1);
    assert_eq!(directory.name("a").unwrap().declaration.args, b"other");
}

#[test]
fn the_same_declaration_wakes_a_dormant_name_at_once() {
    let mut directory = three();
    let epoch = granted(answer(&mut directory, claim(1, "a", 2, 0)));
    answer(&mut directory, Command::Released { name: "a".into(), epoch, dormant: true });
    assert_eq!(granted(answer(&mut directory, claim(2, "a", 3, 0))), epoch + 1);
}

#[test]
fn a_relinquished_name_is_unplaced_until_another_host_claims_it() {
    let mut directory = three();
    let epoch = granted(answer(&mut directory, claim(1, "a", 2, 0)));
    answer(&mut directory, Command::Started { name: "a".into(), epoch });
    let given_up = Command::GivenUp { name: "a".into(), epoch };
    assert_eq!(answer(&mut directory, given_up.clone()), Answer::Done);
    let record = directory.name("a").unwrap();
    assert_eq!((record.state.word(), record.holder, record.epoch), ("unplaced", None, epoch));
    assert_eq!((directory.unplaced().count(), directory.names_held(node(2))), (1, 0));
    assert_eq!(answer(&mut directory, given_up.clone()), Answer::Done, "repeated");
    assert_eq!(granted(answer(&mut directory, claim(2, "a", 3, epoch))), epoch + 1);
    assert_eq!(directory.unplaced().count(), 0);
    assert!(matches!(answer(&mut directory, given_up), Answer::Changed { .. }), "the grant of another");
}

#[test]
fn another_type_does_not_get_the_name() {
    let mut directory = three();
    granted(answer(&mut directory, claim(1, "a", 2, 0)));
    let mut other = claim_of(2, "a", 3, 0);
    Arc::make_mut(&mut other.declaration).type_name = "poll.other".into();
    let mismatch = answer(&mut directory, Command::Claim(other));
    assert!(matches!(mismatch, Answer::TypeMismatch { .. }), "{mismatch:?}");
}

#[test]
fn the_holder_claims_again_after_a_worker_was_lost() {
    let mut directory = three();
    let epoch = granted(answer(&mut directory, claim(1, "a", 2, 0)));
    answer(&mut directory, Command::Started { name: "a".into(), epoch });
    let mut again = claim_of(2, "a", 2, epoch);
    again.holder.serial = odeon_protocol::Serial(77);
    assert_eq!(granted(answer(&mut directory, Command::Claim(again.clone()))), epoch + 1);
    assert_eq!(directory.name("a").unwrap().holder, Some(again.holder));
    let stranger = claim(3, "a", 3, epoch + 1);
    assert!(matches!(answer(&mut directory, stranger), Answer::Held(_)), "only the holder's host may");
    let old = Command::Released { name: "a".into(), epoch, dormant: false };
    assert!(matches!(answer(&mut directory, old), Answer::Changed { .. }), "the old grant releases nothing");
}

#[test]
fn a_name_freed_meanwhile_is_not_brought_back() {
    let mut directory = three();
    let epoch = granted(answer(&mut directory, claim(1, "a", 2, 0)));
    answer(&mut directory, Command::Released { name: "a".into(), epoch, dormant: false });
    assert_eq!(answer(&mut directory, claim(2, "a", 2, epoch)), Answer::Changed { record: None });
}

#[test]
fn a_lost_lease_unplaces_names_and_fences_claims_in_flight() {
    let mut directory = three();
    granted(answer(&mut directory, claim(1, "a", 2, 0)));
    granted(answer(&mut directory, claim(2, "b", 3, 0)));
    answer(&mut directory, Command::LeaseLost { node: node(2), generation: 1 });
    assert_eq!(directory.unplaced().map(|record| &*record.name).collect::<Vec<_>>(), ["a"]);
    assert_eq!(directory.names_held(node(2)), 0);
    assert_eq!(directory.name("b").unwrap().state, NameState::Starting);
    let under_way = denied(answer(&mut directory, claim(3, "c", 2, 0)));
    assert_eq!(under_way, Denied::LeaseOver { node: node(2), generation: 1 });
    let version = directory.version();
    answer(&mut directory, Command::LeaseLost { node: node(2), generation: 1 });
    assert_eq!(directory.version(), version, "a repetition changes nothing");
    let renewed = Claim { generation: 2, ..claim_of(4, "c", 2, 0) };
    granted(answer(&mut directory, Command::Claim(renewed)));
    assert_eq!(granted(answer(&mut directory, claim(5, "a", 3, 1))), 4);
}

#[test]
fn a_new_incarnation_ends_the_old_one_and_unplaces_its_names() {
    let mut directory = three();
    granted(answer(&mut directory, claim(1, "a", 2, 0)));
    let started = |boot| Command::BootStarted {
        node: node(2),
        boot,
        address: "h2:7400".to_owned(),
        revision: Revision::FIRST,
        witness: false,
    };
    assert_eq!(answer(&mut directory, started(boot(2))), Answer::Booted { generation: 2 });
    assert_eq!(directory.unplaced().count(), 1);
    assert_eq!(answer(&mut directory, started(boot(2))), Answer::Booted { generation: 2 }, "repeated");
    assert!(matches!(denied(answer(&mut directory, started(boot(1)))), Denied::BootOver { .. }));
    assert!(matches!(denied(answer(&mut directory, claim(2, "b", 2, 0))), Denied::BootOver { .. }));
    assert!(directory.boot_lives(node(2), boot(2)) && !directory.boot_lives(node(2), boot(1)));
    assert!(directory.boot_lives(node(2), boot(3)), "its agent has restarted, which is not known here yet");
}

#[test]
fn a_dead_incarnation_cannot_hold_names_but_a_new_one_can() {
    let mut directory = three();
    granted(answer(&mut directory, claim(1, "a", 2, 0)));
    answer(&mut directory, Command::HostDead { node: node(2), boot: boot(1) });
    assert_eq!(directory.unplaced().count(), 1);
    assert!(matches!(denied(answer(&mut directory, claim(2, "b", 2, 0))), Denied::BootOver { .. }));
    let again = Command::BootStarted {
        node: node(2),
        boot: boot(1),
        address: String::new(),
        revision: Revision::FIRST,
        witness: false,
    };
    assert!(matches!(denied(answer(&mut directory, again)), Denied::BootOver { .. }));
    let next = Command::BootStarted {
        node: node(2),
        boot: boot(2),
        address: String::new(),
        revision: Revision::FIRST,
        witness: false,
    };
    assert!(matches!(answer(&mut directory, next), Answer::Booted { .. }));
    assert!(directory.member(node(2)).unwrap().hosts_actors());
}

#[test]
fn a_witness_holds_no_names() {
    let mut directory = three();
    answer(&mut directory, admit(1, Joiner { witness: true, ..joiner(4) }));
    assert_eq!(denied(answer(&mut directory, claim(1, "a", 4, 0))), Denied::NoActors("host-4".to_owned()));
}

#[test]
fn a_late_duplicate_of_a_claim_is_not_granted() {
    let mut directory = three();
    let epoch = granted(answer(&mut directory, claim(1, "a", 2, 0)));
    assert!(matches!(answer(&mut directory, claim(2, "a", 3, 0)), Answer::Held(_)));
    answer(&mut directory, Command::Released { name: "a".into(), epoch, dormant: false });
    assert_eq!(denied(answer(&mut directory, claim(2, "a", 3, 0))), Denied::TooLate);
    assert_eq!(answer(&mut directory, claim(1, "a", 2, 0)), Answer::Changed { record: None });
    assert_eq!(directory.name("a"), None);
}

#[test]
fn limits_are_enforced() {
    let mut directory = three();
    let mut big = claim_of(1, "a", 2, 0);
    Arc::make_mut(&mut big.declaration).args = vec![0; ARGS_BYTES_MAX + 1];
    let refused = denied(answer(&mut directory, Command::Claim(big)));
    assert_eq!(
        refused.to_string(),
        "the actor's argument list has 16385 bytes, which exceeds the limit of 16384. Make it smaller"
    );
    let long = "x".repeat(NAME_BYTES_MAX + 1);
    assert!(matches!(denied(answer(&mut directory, claim(2, &long, 2, 0))), Denied::BadName(_)));
    let nameless = Joiner { name: String::new(), ..joiner(4) };
    assert!(matches!(denied(answer(&mut directory, admit(1, nameless))), Denied::BadName(_)));
}

#[test]
fn a_revoked_or_expired_token_makes_room_for_another() {
    let mut directory = founded();
    let valid = |id, expires| Token { id: TokenId(id), role: Role::Member, admin: false, expires, uses: None };
    directory.state.tokens.extend((100..).take(TOKENS_MAX).map(|id| (TokenId(id), valid(id, 1_000))));
    let create = |id, now| Command::CreateToken { token: valid(id, 9_000), secret: Secret(vec![1]), now };
    assert!(matches!(denied(answer(&mut directory, create(1, 0))), Denied::TooMany { .. }));
    answer(&mut directory, Command::RevokeToken { token: TokenId(100) });
    assert_eq!(answer(&mut directory, create(1, 0)), Answer::Done);
    assert!(matches!(denied(answer(&mut directory, create(2, 999))), Denied::TooMany { .. }));
    assert_eq!(answer(&mut directory, create(2, 1_000)), Answer::Done);
}

/// Inserts members from number 100 on. Admitting them one by one would take quadratic time.
fn insert_members(directory: &mut Directory, count: usize, standing: Standing) {
    let founder = directory.member(node(1)).unwrap().clone();
    for host in (100..).take(count) {
        let member = Member { node: node(host), name: format!("host-{host}"), standing, ..founder.clone() };
        directory.state.members.insert(node(host), member);
    }
}

#[test]
fn a_full_cluster_admits_a_host_after_another_has_left_or_was_evicted() {
    let mut directory = three();
    insert_members(&mut directory, HOSTS_MAX - 3, Standing::In);
    for (host, removal) in [(4, Command::Leave { node: node(2) }), (5, Command::Evict { node: node(3) })] {
        assert!(matches!(denied(answer(&mut directory, admit(1, joiner(host)))), Denied::TooMany { .. }));
        assert_eq!(answer(&mut directory, removal), Answer::Done);
        assert!(matches!(answer(&mut directory, admit(1, joiner(host))), Answer::Admitted(_)));
    }
}

#[test]
fn hosts_leave_and_join_while_the_list_of_former_members_is_full() {
    let mut directory = three();
    insert_members(&mut directory, FORMER_MEMBERS_KEPT, Standing::Left);
    assert_eq!(answer(&mut directory, Command::Leave { node: node(2) }), Answer::Done);
    assert!(directory.member(node(100)).is_none() && directory.member(node(2)).is_some());
    assert!(matches!(answer(&mut directory, admit(1, joiner(4))), Answer::Admitted(_)));
}

#[test]
fn secrets_stay_with_voters() {
    let directory = three();
    assert!(directory.ca_key().is_some() && directory.token_secret(TokenId(1)).is_some());
    let copy = directory.without_secrets();
    assert!(copy.ca_key().is_none() && copy.token_secret(TokenId(1)).is_none());
    assert!(copy.token(TokenId(1)).is_some());
}

/// Generates commands over few hosts and names, so that they conflict.
fn command() -> impl Strategy<Value = Command> {
    let host = 1..=4u64;
    let name = prop::sample::select(vec!["a", "b", "c"]);
    let epoch = 0..12u64;
    prop_oneof![
        6 => (0..40u64, name.clone(), host.clone(), 1..3u64, 1..3u64, prop_oneof![Just(0), 0..12u64], any::<bool>())
            .prop_map(|(request, name, host, boot_number, generation, epoch_seen, other)| {
                let mut claim = Claim { generation, ..claim_of(request, name, host, epoch_seen) };
                claim.holder.boot = boot(boot_number);
                if other {
                    Arc::make_mut(&mut claim.declaration).policy = Policy { on_stop: OnStop::Dormant, ..Policy::default() };
                }
                Command::Claim(claim)
            }),
        3 => (name.clone(), epoch.clone()).prop_map(|(name, epoch)| Command::Started { name: named(name), epoch }),
        1 => (name.clone(), epoch.clone()).prop_map(|(name, epoch)| Command::StartFailed { name: named(name), epoch }),
        1 => (name.clone(), epoch.clone()).prop_map(|(name, epoch)| Command::GivenUp { name: named(name), epoch }),
        1 => (name.clone(), epoch.clone()).prop_map(|(name, epoch)| Command::Forget { name: named(name), epoch }),
        2 => (name, epoch, any::<bool>())
            .prop_map(|(name, epoch, dormant)| Command::Released { name: named(name), epoch, dormant }),
        1 => (host.clone(), 1..4u64).prop_map(|(host, generation)| Command::LeaseLost { node: node(host), generation }),
        1 => (host.clone(), 1..3u64).prop_map(|(host, number)| Command::HostDead { node: node(host), boot: boot(number) }),
        2 => (host.clone(), 1..4u64, 1..4u16).prop_map(|(host, number, revision)| Command::BootStarted {
            node: node(host),
            boot: boot(number),
            address: format!("h{host}:{number}"),
            revision: Revision(revision),
            witness: number == 3,
        }),
        1 => (host.clone(), 1..4u64).prop_map(|(host, number)| admit(1, Joiner { boot: boot(number), ..joiner(host) })),
        1 => (2..4u16, prop::collection::vec(host.clone(), 0..3)).prop_map(|(revision, voters)| Command::RaiseRevision {
            revision: Revision(revision),
            voters: voters.into_iter().map(node).collect(),
        }),
        1 => host.clone().prop_map(|host| Command::Leave { node: node(host) }),
        1 => host.prop_map(|host| Command::Evict { node: node(host) }),
        1 => (1..4u64).prop_map(|id| token(id, Role::Voter, Some(3))),
        1 => (2..4u64).prop_map(|id| Command::RevokeToken { token: TokenId(id) }),
    ]
}

fn bytes(directory: &Directory) -> Vec<u8> {
    postcard::to_stdvec(directory).unwrap()
}

fn check_invariants(directory: &Directory) {
    for record in directory.names() {
        let running = matches!(record.state, NameState::Starting | NameState::Live);
        assert_eq!(running, record.holder.is_some(), "{record:?}");
        assert!(record.epoch <= directory.epoch());
        if let Some(holder) = record.holder {
            assert_eq!(record.host, holder.node);
            let member = directory.member(holder.node).unwrap();
            assert_eq!(member.boot, holder.boot, "a name is held by an older boot");
            assert!(!member.dead, "a name is held by a dead boot");
        }
    }
    let rebuilt = Directory::from(directory.state.clone());
    assert_eq!(directory.held, rebuilt.held, "the index follows from the records");
    assert_eq!(directory.unplaced, rebuilt.unplaced);
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(400))]

    #[test]
    fn a_followers_copy_is_the_leaders_without_secrets(commands in prop::collection::vec(command(), 1..120)) {
        let mut leader = three();
        let mut copy = leader.without_secrets();
        for command in &commands {
            let applied = leader.apply(command);
            if let Some(delta) = &applied.delta {
                copy.follow(delta).unwrap();
            }
            prop_assert_eq!(&copy, &leader.without_secrets());
            check_invariants(&copy);
        }
        check_invariants(&leader);
    }

    #[test]
    fn each_grant_raises_the_epoch_and_nothing_lowers_it(commands in prop::collection::vec(command(), 1..120)) {
        let mut directory = three();
        for command in &commands {
            let epoch = directory.epoch();
            let repeated = match command {
                Command::Claim(claim) => directory.answered_before(claim).is_some(),
                _ => false,
            };
            match directory.apply(command).answer {
                Answer::Granted { epoch: granted, .. } if !repeated => {
                    prop_assert_eq!(granted, epoch + 1);
                    prop_assert_eq!(directory.epoch(), granted);
                }
                _ => prop_assert_eq!(directory.epoch(), epoch),
            }
        }
    }

    #[test]
    fn a_command_repeated_at_once_changes_nothing(commands in prop::collection::vec(command(), 1..120)) {
        let mut directory = three();
        for command in &commands {
            let first = directory.apply(command);
            let before = bytes(&directory);
            let second = directory.apply(command);
            if let Command::Claim(_) = command {
                prop_assert_eq!(&first.answer, &second.answer);
            }
            if !matches!(command, Command::RevokeToken { .. }) {
                prop_assert!(second.delta.is_none(), "{:?}", command);
                prop_assert_eq!(before, bytes(&directory));
            }
        }
    }

    #[test]
    fn the_same_commands_give_the_same_bytes_also_across_a_snapshot(
        commands in prop::collection::vec(command(), 1..120),
        at in 0..120usize,
    ) {
        let mut straight = three();
        let mut restored = three();
        for (index, command) in commands.iter().enumerate() {
            if index == at {
                restored = postcard::from_bytes(&bytes(&restored)).unwrap();
            }
            prop_assert_eq!(straight.apply(command), restored.apply(command));
        }
        prop_assert_eq!(bytes(&straight), bytes(&restored));
        check_invariants(&restored);
    }
}
