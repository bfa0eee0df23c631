//! Derives the JSON Schemas of the OpenAPI document from the request and response types.

pub use schemars::JsonSchema;

use schemars::generate::SchemaSettings;
use schemars::transform::RecursiveTransform;
use schemars::{Schema, SchemaGenerator};
use serde::de::value::Error;
use serde::de::{DeserializeOwned, Deserializer, Error as _, Visitor};
use serde_json::{Map, Value};

/// The prefix of a reference to a response schema.
pub const REFERENCE_PREFIX: &str = "#/components/schemas/";

/// The description of a request body or a query string.
#[derive(Debug)]
pub struct RequestSchema {
    /// The schema, which contains no references.
    pub schema: Value,
    /// The field names in declaration order, which the schema does not preserve.
    pub field_names: &'static [&'static str],
}

impl RequestSchema {
    /// Describes a request struct.
    pub fn of<T: JsonSchema + DeserializeOwned>() -> RequestSchema {
        let settings = settings().for_deserialize().with(|settings| settings.inline_subschemas = true);
        let mut schema = settings.into_generator().into_root_schema_for::<T>();
        schema.remove("title");
        let mut field_names: &[&str] = &[];
        // Deserialization always fails, after it has recorded the names.
        let _ = T::deserialize(FieldNameRecorder(&mut field_names));
        RequestSchema { schema: schema.to_value(), field_names }
    }
}

/// Collects the schemas of response types.
#[derive(Debug)]
pub struct ResponseSchemas(SchemaGenerator);

impl Default for ResponseSchemas {
    fn default() -> ResponseSchemas {
        // The defaults of response types only help clients to read older responses; they mean nothing in a schema.
        let remove_default = RecursiveTransform(|schema: &mut Schema| drop(schema.remove("default")));
        ResponseSchemas(settings().for_serialize().with_transform(remove_default).into_generator())
    }
}

impl ResponseSchemas {
    /// Adds a response type and returns its schema, in which structs are references.
    pub fn add<T: JsonSchema>(&mut self) -> Value {
        self.0.subschema_for::<T>().to_value()
    }

    /// Returns the referenced schemas by name.
    pub fn into_components(mut self) -> Map<String, Value> {
        self.0.take_definitions(true)
    }
}

fn settings() -> SchemaSettings {
    let settings = SchemaSettings::draft2020_12().with(|settings| {
        settings.definitions_path = "/components/schemas".into();
        settings.meta_schema = None;
    });
    settings.with_transform(RecursiveTransform(tidy_description))
}

/// Joins the lines of a doc comment and removes its final full stop, to match the help texts of settings.
fn tidy_description(schema: &mut Schema) {
    if let Some(Value::String(description)) = schema.get_mut("description") {
        *description = description.trim_end_matches('.').replace('\n', " ");
    }
}

/// A deserializer that only records the field names of a struct.
struct FieldNameRecorder<'a>(&'a mut &'static [&'static str]);

impl<'de> Deserializer<'de> for FieldNameRecorder<'_> {
    type Error = Error;

    fn deserialize_any<V: Visitor<'de>>(self, _: V) -> Result<V::Value, Error> {
        Err(Error::custom("no data"))
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        *self.0 = fields;
        self.deserialize_any(visitor)
    }

    serde::forward_to_deserialize_any! {
        bool i8 i16 i32 i64 i128 u8 u16 u32 u64 u128 f32 f64 char str string bytes byte_buf option unit unit_struct
        newtype_struct seq tuple tuple_struct map enum identifier ignored_any
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::common::BulkChanges;
    use crate::downtimes::DowntimeRequest;
    use serde_json::json;

    #[test]
    fn request_schema_has_ordered_names_descriptions_and_required_fields() {
        let RequestSchema { schema, field_names } = RequestSchema::of::<DowntimeRequest>();
        assert_eq!(field_names, ["agent", "module", "group", "for", "from", "every", "reason", "dry_run"]);
        assert_eq!(schema["required"], json!(["for"]));
        assert_eq!(schema["properties"]["for"]["type"], json!(["integer", "string"]));
        assert_eq!(schema["properties"]["for"]["description"], "Duration, such as 30 min, 1h30m or 1 d");
    }

    #[test]
    fn response_schema_requires_the_fields_that_are_always_sent() {
        let mut schemas = ResponseSchemas::default();
        assert_eq!(schemas.add::<BulkChanges>()["$ref"], format!("{REFERENCE_PREFIX}BulkChanges"));
        let components = schemas.into_components();
        let required = components["BulkChanges"]["required"].as_array().unwrap();
        let is_required = ["changed", "matched", "undo"].map(|name| required.contains(&json!(name)));
        assert_eq!(is_required, [true, true, false]);
    }
}
