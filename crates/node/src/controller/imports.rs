//! Checks and stores the states that an operator imports.

use super::{Controller, admin::AdminReply, types::Types};
use odeon_cluster::{directory::Declaration, names::by_key};
use odeon_protocol::{
    Direct, Reason,
    control::{Refusal, Spec, decode},
    deployment::StateTrial,
    operator::ImportedState,
    state::{StateBytes, unhex},
    workflow::is_placeholder,
};
use odeon_store::Import;
use std::sync::Arc;

/// Returns the declaration of an imported actor. An `exported` declaration of another type or key is ignored.
fn declaration_of(name: &str, type_name: &str, exported: Option<&str>, types: &Types) -> Option<Arc<Declaration>> {
    let exported = exported.and_then(unhex).and_then(|bytes| decode::<Declaration>(&bytes).ok());
    // An export may lack the declaration. A name that starts by its key needs only its type's policy.
    let derived = || {
        let spec = by_key(name).filter(|spec| !types.lacks_policy(spec))?;
        let policy = types.policy_of(&spec);
        let Spec { type_name, args, codec, on, parent, .. } = spec;
        Some(Declaration { type_name, args, codec, policy, on, parent })
    };
    let is_of_this_name = |declaration: &Declaration| {
        let has_other_key = |spec: Spec| declaration.codec == spec.codec && declaration.args != spec.args;
        *declaration.type_name == *type_name && !by_key(name).is_some_and(has_other_key)
    };
    let declaration = exported.filter(is_of_this_name).or_else(|| derived().filter(is_of_this_name));
    declaration.map(|declaration| Arc::new(Declaration { parent: Direct::NONE, ..declaration }))
}

impl Controller {
    pub(super) fn prepare_import(&self, imported: ImportedState) -> Result<Import, Refusal> {
        let ImportedState { name, type_name, state, declaration, replace, epoch, .. } = imported;
        let invalid = || Refusal::new(Reason::Protocol, format!("{name}: the state is not a hexadecimal string"));
        let state: StateBytes = unhex(&state).ok_or_else(invalid)?.into();
        let declaration = declaration_of(&name, &type_name, declaration.as_deref(), &self.processes.types);
        let declaration = declaration.filter(|_| !is_placeholder(&state.0));
        Ok(Import { name: name.into(), type_name: type_name.into(), state, declaration, replace, epoch })
    }

    /// Checks a state without storing it, and replies with the shapes against which the command checks its rows.
    pub(super) fn check_import(&self, imported: ImportedState, reply: AdminReply<Vec<Option<String>>>) {
        let trials = self
            .deployments
            .trials_by(&self.parts.router, self.processes.pick_worker(&imported.type_name, None, &self.records));
        let allow_data_loss = imported.allow_data_loss;
        let import = self.prepare_import(imported);
        let states = self.parts.states.clone();
        let schemas = self.parts.schemas.clone();
        let observer = self.reporter.observer();
        self.effects.answer(reply, async move {
            let import = import?;
            states.check_import(&import).await?;
            if allow_data_loss || is_placeholder(&import.state.0) {
                return Ok(Vec::new());
            }
            let Import { name, type_name, state, .. } = import;
            if !schemas.records().has(&type_name) {
                schemas.add(observer.schemas(vec![type_name.to_string()]).await);
            }
            let mut loss = schemas.records().loss_in(&type_name, &state.0);
            let detailed_rows = schemas.records().detailed_rows(&type_name, &state.0);
            if trials.worker.is_some()
                && let Some(StateTrial::Failed(why)) = trials.run(&type_name, vec![state]).await?.pop()
            {
                loss = Some(why);
            }
            loss.map_or(Ok(detailed_rows), |why| {
                Err(Refusal::new(Reason::Decode, format!("{name}: {why}. To import it anyway, pass --allow-data-loss")))
            })
        });
    }
}
