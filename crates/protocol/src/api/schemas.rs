//! The JSON Schemas of the HTTP responses. A test generates them from the types, so that only tests have to compile the generator.

/// A JSON object with a schema for each type name, in the form of OpenAPI's `components.schemas`.
pub const SCHEMAS: &str = include_str!("schemas.json");

#[cfg(test)]
mod tests {
    use crate::api::*;
    use schemars::{Schema, generate::SchemaSettings, transform::RecursiveTransform};

    /// Removes the defaults, which mean nothing in a response, and opens the lists of words, so that clients accept new ones.
    fn simplify(schema: &mut Schema) {
        schema.remove("default");
        if let Some(variants) = schema.remove("oneOf") {
            let words = variants.as_array().unwrap().iter().map(|variant| variant["const"].as_str().unwrap());
            schema.insert("examples".to_owned(), words.collect());
            schema.insert("type".to_owned(), "string".into());
        }
    }

    #[test]
    fn the_response_schemas_are_current() {
        let mut settings = SchemaSettings::draft2020_12().for_serialize().with_transform(RecursiveTransform(simplify));
        settings.definitions_path = "/components/schemas".into();
        let mut generator = settings.into_generator();
        generator.subschema_for::<(ActorDetail, ActorRow, CreatedActor, NameRow, TroupeRow, TypeDetail, TypeRow)>();
        generator.subschema_for::<(Deployment, Health, HostRow, InterveneReply, Rollout, Status, WorkerRow)>();
        generator.subschema_for::<(DeadLetterRow, Event, LogLine, Stats, TableRow)>();
        let lines = generator.take_definitions(true).into_iter().map(|(name, schema)| format!("{name:?}: {schema}"));
        let text = format!("{{\n{}\n}}\n", Vec::from_iter(lines).join(",\n"));
        if std::env::var_os("UPDATE_DOCS").is_none() {
            assert!(
                text == SCHEMAS,
                "schemas.json is outdated. Run `UPDATE_DOCS=1 cargo test --workspace response_schemas`"
            );
        } else if text != SCHEMAS {
            std::fs::write(concat!(env!("CARGO_MANIFEST_DIR"), "/src/api/schemas.json"), text).unwrap();
        }
    }
}
