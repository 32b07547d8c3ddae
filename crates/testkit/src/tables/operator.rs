//! The actions of the operator and of the leader.

use super::{
    actor::{self, Instance},
    checks::{Audit, State},
    client::Client,
    world::{NAMES, World, next_tick},
};
use crate::states::store::{Backup, HOSTS};
use odeon_cluster::{
    states::SaveId,
    table::{self, Swept, TableBuilder, TableId},
};
use std::{cell::RefCell, rc::Rc};

/// The requests that no task waits for have arrived after this many ticks.
const QUIET_TICKS: u32 = 150;

/// Takes a random action for a random actor, or none.
pub(super) fn act(world: &Rc<RefCell<World>>, backup: &mut Option<Backup>) {
    let [host, name] = [HOSTS, NAMES.len() as u64].map(|end| world.borrow_mut().store.random.below(end) as usize);
    let client = Client { world: world.clone(), host, owner: NAMES[name] };
    if !world.borrow().store.is_up(host) {
        return;
    }
    match client.below(2000) {
        0..50 => client.spawn(actor::run),
        50..130 => client.spawn(sweep),
        130..134 => client.spawn(import),
        134..136 => client.spawn(delete),
        136 => {
            if let Some(backup) = backup {
                client.note("restore", 0);
                world.borrow_mut().store.restore(backup);
            }
        }
        137..170 => {
            let alone = world.borrow().store.merge(&[host]);
            Audit::new(&client, &alone).salvage(0).1.iter().for_each(|_| client.count("damage on one replica"));
        }
        170..400 => {
            if let Some(cut) = cut(&client) {
                Audit::new(&client, &cut).export();
                client.count("backup");
                *backup = backup.take().filter(|_| client.below(20) > 0).or(Some(cut));
            }
        }
        _ => {}
    }
}

fn cut(client: &Client) -> Option<Backup> {
    let store = &mut client.world.borrow_mut().store;
    // The simulated replicas do not catch up, so a quorum could keep missing a page of a failed flush.
    if store.has_faults() { store.cut() } else { Some(store.converged()) }
}

async fn sweep(client: Client) -> Option<()> {
    let listed = Audit::new(&client, &cut(&client)?).pages();
    match table::sweep(&client, client.owner, &listed, 0).await.ok()? {
        Swept::Deleted(0) | Swept::Orphaned => {}
        Swept::Deleted(_) => client.note("sweep", 0),
        Swept::Fenced => client.count("fenced sweep"),
    }
    Some(())
}

async fn delete(client: Client) -> Option<()> {
    let epoch = client.reserve_epoch();
    client.save(SaveId { epoch, number: 1 }, None).await.ok()?;
    client.note("delete", epoch);
    Some(())
}

/// Replaces the actor's state with an export of it.
async fn import(client: Client) -> Option<()> {
    let cut = cut(&client)?;
    let epoch = client.reserve_epoch();
    let audit = Audit::new(&client, &cut);
    let mut state = State { models: audit.state.models.clone(), ..State::default() };
    for (index, rows) in audit.export().into_iter().enumerate() {
        let mut builder = TableBuilder::new(TableId { epoch, number: index as u64 });
        for (key, row) in rows {
            builder.insert(&client, key, row).await.ok()?;
        }
        state.tables[index] = builder.finish(&client).await.ok()?;
    }
    client.save(SaveId { epoch, number: 1 }, Some(&state)).await.ok()?;
    client.note("import", epoch);
    Some(())
}

/// Checks that an actor's work finishes after the faults, and that all of its space is freed.
pub(super) async fn finish(client: Client) {
    for _ in 0..QUIET_TICKS {
        next_tick().await;
    }
    let steps = async {
        let mut instance = Instance::load(client.clone()).await?;
        instance.change(0);
        while !instance.between_handlers()? {
            next_tick().await;
        }
        sweep(client.clone()).await?;
        Audit::new(&client, &cut(&client)?).check_no_garbage();
        delete(client.clone()).await?;
        sweep(client.clone()).await?;
        Some(Audit::new(&client, &cut(&client)?).pages().len())
    };
    match steps.await {
        Some(0) => client.count("finish"),
        Some(pages) => client.fail(&format!("{pages} pages remain after the deletion")),
        None => client.fail("a request fails after the faults have ended"),
    }
}
