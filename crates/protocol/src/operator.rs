//! The requests that operators send to an agent from the `odeon` command, over HTTP or from a program.
//!
//! Each request is one line of JSON, for example `{"command": "hosts"}`. It may also have a `user`, which events record.
//! [`api::request`](crate::api::request) declares the requests. This module has the traits and the macro behind those declarations.

pub use crate::api::request::OperatorCommand;
use serde::{Deserialize, Serialize, de::DeserializeOwned};

/// A request to an agent.
pub trait Request {
    /// The reply if the request succeeds.
    type Reply: Serialize + DeserializeOwned;

    /// Returns the command that is sent.
    fn into_command(self) -> OperatorCommand;
}

/// Receives the request of a command with its own type. See [`OperatorCommand::visit`].
pub trait Visitor<R> {
    /// Takes the request.
    fn visit(self, request: R);
}

/// Declares a struct that implements [`Request`] for each entry, and [`OperatorCommand`] with a variant of the same name and fields.
macro_rules! requests {
    ($(
        $(#[doc = $doc:literal])*
        #[request($command:literal, $access:ident)]
        $name:ident
        $({ $($(#[doc = $field_doc:literal])* $(#[serde $options:tt])? $field:ident: $type:ty,)* })?
        $(($content:ident: $content_type:ty))?
        -> $reply:ty;
    )*) => {
        /// Any request, in the form in which it is sent.
        #[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
        #[serde(tag = "command")]
        pub enum OperatorCommand {
            $(
                $(#[doc = $doc])*
                #[serde(rename = $command)]
                $name $({ $($(#[doc = $field_doc])* $(#[serde $options])? $field: $type,)* })? $(($content_type))?,
            )*
        }

        impl OperatorCommand {
            /// Returns the access that the command needs.
            #[must_use]
            pub const fn access(&self) -> Access {
                match self {
                    $(Self::$name { .. } => Access::$access,)*
                }
            }

            /// Passes the command's request to a visitor, which has to accept every type of request.
            pub fn visit<V>(self, visitor: V)
            where
                $(V: Visitor<$name>,)*
            {
                match self {
                    $(Self::$name $({ $($field),* })? $(($content))? => {
                        visitor.visit($name $({ $($field),* })? $(($content))?)
                    })*
                }
            }
        }

        $(
            crate::declare::message_struct! {
                $(#[doc = $doc])*
                $name $({ $($(#[doc = $field_doc])* $field: $type,)* })? $(($content_type))?
            }

            impl Request for $name {
                type Reply = $reply;

                fn into_command(self) -> OperatorCommand {
                    let Self $({ $($field),* })? $(($content))? = self;
                    OperatorCommand::$name $({ $($field),* })? $(($content))?
                }
            }
        )*
    };
}

pub(crate) use requests;

/// A state that is to be imported.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ImportedState {
    /// The global name.
    pub name: String,
    /// The actor's type.
    #[serde(rename = "type")]
    pub type_name: String,
    /// The state in hexadecimal.
    pub state: String,
    /// The name's declaration in hexadecimal, as it appears in an export.
    #[serde(default)]
    pub declaration: Option<String>,
    /// Kill a running actor, so that it restarts with this state.
    #[serde(default)]
    pub replace: bool,
    /// Accept a state that the current build would not read in full.
    #[serde(default)]
    pub allow_data_loss: bool,
    /// The result of [`OperatorCommand::BeginImport`], if the state has tables.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub epoch: Option<u64>,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn operator_commands_are_the_json_that_programs_send() {
        let cases = [
            (r#"{"command":"hosts"}"#, OperatorCommand::Hosts),
            (r#"{"command":"leave"}"#, OperatorCommand::Leave { force: false, discard_unsaved: false }),
            (r#"{"command":"state adopt"}"#, OperatorCommand::AdoptStore { host: None }),
            (r#"{"command":"links close","host":"h2"}"#, OperatorCommand::CloseLink { host: "h2".into() }),
            (
                r#"{"command":"stop","target":"visits"}"#,
                OperatorCommand::Stop { target: "visits".into(), discard_unsaved: false },
            ),
            (
                r#"{"command":"capability set","unset":["gpu"]}"#,
                OperatorCommand::ChangeCapabilities { set: Vec::new(), unset: vec!["gpu".into()] },
            ),
            (r#"{"command":"token create"}"#, OperatorCommand::CreateToken { role: None, ttl_ms: None, uses: None }),
        ];
        for (json, command) in cases {
            assert_eq!(serde_json::from_str::<OperatorCommand>(json).unwrap(), command);
            let again = serde_json::to_string(&command).unwrap();
            assert_eq!(serde_json::from_str::<OperatorCommand>(&again).unwrap(), command);
        }
        let wrong = |json| serde_json::from_str::<OperatorCommand>(json).unwrap_err().to_string();
        assert!(wrong(r#"{"command":"hots"}"#).contains("unknown variant `hots`, expected one of `status`, `health`"));
        assert!(wrong(r#"{"command":"evict"}"#).contains("missing field `host`"));
    }
}
