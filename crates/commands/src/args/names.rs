//! The arguments that name an actor or an actor type.

use super::{Command, StateCommand};

impl Command {
    /// Returns the arguments that may begin with the name of an actor type.
    pub(crate) fn actor_names(&mut self) -> Vec<&mut String> {
        match self {
            Self::Create(args) => args.name.iter_mut().chain([&mut args.type_name]).collect(),
            Self::Ask(args) => vec![&mut args.target],
            Self::Delete(args) => args.name.iter_mut().chain(&mut args.type_name).collect(),
            Self::Reminders(args) => args.type_name.iter_mut().collect(),
            Self::Tasks(args) => args.type_name.iter_mut().collect(),
            Self::Tell(args) => vec![&mut args.target],
            Self::Stop { target, .. }
            | Self::Inspect { target }
            | Self::Move { target, .. }
            | Self::State(
                StateCommand::Show { target } | StateCommand::Rows { target, .. } | StateCommand::Forget { target },
            ) => vec![target],
            Self::Names(list) | Self::Actors(list) | Self::Troupes(list) => list.type_name.iter_mut().collect(),
            Self::Logs { recent, .. } | Self::Events(recent) => recent.actor.iter_mut().collect(),
            Self::Types { name } => name.iter_mut().collect(),
            _ => Vec::new(),
        }
    }
}
