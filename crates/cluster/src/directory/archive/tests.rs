use crate::{
    directory::{Answer, Claim, Command, Declaration, Directory, NameState},
    testing::{claim, claim_of, declaration, four_voters, named, node},
};
use odeon_protocol::{
    control::{WireCodec, decode, encode},
    deployment::{DeploymentRecord, RolloutRecord},
    limits::EPOCHS_PER_GRANT,
};

/// The name that `declaration` follows from.
const NAME: &str = "poll.question/key";

fn granted(directory: &mut Directory, command: &Command) -> u64 {
    match directory.apply(command).answer {
        Answer::Granted { epoch, .. } => epoch,
        other => panic!("{other:?}"),
    }
}

fn archive(directory: &mut Directory, name: &str, epoch: u64) -> Option<NameState> {
    directory.apply(&Command::Archive { name: named(name), epoch });
    directory.name(name).map(|record| record.state)
}

#[test]
fn a_grant_reserves_its_epochs_once_even_if_the_claim_is_repeated() {
    let mut directory = four_voters();
    let command = Command::ClaimEpochs(claim_of(1, NAME, 1, 0));
    let mut follower = directory.without_secrets();
    let applied = directory.apply(&command);
    follower.follow(&applied.delta.unwrap()).unwrap();
    assert_eq!(follower, directory.without_secrets());
    let first = granted(&mut directory, &command);
    assert_eq!(applied.answer, Answer::Granted { epoch: first, is_first: true });
    assert_eq!(granted(&mut directory, &claim(2, NAME, 1, first)), first + u64::from(EPOCHS_PER_GRANT));
}

#[test]
fn a_held_or_dormant_name_is_archived_and_can_be_claimed_again() {
    for is_dormant in [false, true] {
        let mut directory = four_voters();
        let epoch = granted(&mut directory, &claim(1, NAME, 1, 0));
        if is_dormant {
            directory.apply(&Command::Released { name: named(NAME), epoch, dormant: true });
        }
        assert_eq!((directory.dormant_surplus(0), directory.has_archive()), (usize::from(is_dormant), false));
        assert_eq!(archive(&mut directory, NAME, epoch), None);
        assert!(decode::<Directory>(&encode(&directory)).unwrap().has_archive());
        assert!(granted(&mut directory, &claim(2, NAME, 2, 0)) > epoch);
        assert_eq!(archive(&mut directory, NAME, epoch), Some(NameState::Starting), "a late command has no effect");
    }
}

#[test]
fn dormant_records_are_archived_after_a_rollout() {
    let mut directory = four_voters();
    let epoch = granted(&mut directory, &claim(1, NAME, 1, 0));
    directory.apply(&Command::Released { name: named(NAME), epoch, dormant: true });
    for (rollout, surplus) in [(Some(RolloutRecord::default()), 0), (None, 1)] {
        let record = DeploymentRecord { rollout, ..DeploymentRecord::default() };
        directory.state.deployments.insert("poll".to_owned(), record.into());
        assert_eq!([0, 1].map(|dormant_max| directory.dormant_surplus(dormant_max)), [surplus, 0]);
    }
}

#[test]
fn a_name_that_waits_for_a_host_is_not_archived() {
    let mut directory = four_voters();
    let epoch = granted(&mut directory, &claim(1, NAME, 2, 0));
    directory.apply(&Command::LeaseLost { node: node(2), generation: 1 });
    assert_eq!(archive(&mut directory, NAME, epoch), Some(NameState::Unplaced));
}

#[test]
fn a_name_that_does_not_determine_its_actor_keeps_its_record() {
    let others = [
        Declaration { args: b"other".to_vec(), ..declaration() },
        Declaration { type_name: named("poll.other"), ..declaration() },
        Declaration { codec: WireCodec::Json, ..declaration() },
        Declaration { on: Some("h1".to_owned()), ..declaration() },
    ];
    for other in others {
        let mut directory = four_voters();
        let command = Command::Claim(Claim { declaration: other.into(), ..claim_of(1, NAME, 1, 0) });
        let epoch = granted(&mut directory, &command);
        assert_eq!(archive(&mut directory, NAME, epoch), Some(NameState::Dormant));
        assert!(!directory.has_archive());
    }
}
