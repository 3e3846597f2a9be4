//! Responses in the query protocol, made from the JSON of the actions.

use serde_json::{Value, json};

use crate::actions::Action;
use crate::error::{Error, INTERNAL, NO_ACTION, NO_QUEUE, Result};
use crate::query::key_of_map;
use crate::text::is_allowed_char;

const NAMESPACE: &str = "http://queue.amazonaws.com/doc/2012-11-05/";

pub(crate) fn response(action: Action, json: &[u8], request_id: &str) -> Result<Vec<u8>> {
    let result: Value = serde_json::from_slice(json).map_err(|error| INTERNAL.because(error.to_string()))?;
    let action = action.name();
    Ok(document(&format!("{action}Response"), action, |xml| {
        xml.value(&format!("{action}Result"), &result);
        xml.value("ResponseMetadata", &json!({ "RequestId": request_id }));
    }))
}

pub(crate) fn error(Error { kind, message }: &Error, request_id: &str) -> Vec<u8> {
    let message = match *kind {
        NO_ACTION => return document(kind.shape, "", |xml| xml.text("Message", message)),
        NO_QUEUE => "The specified queue does not exist for this wsdl version.",
        _ => message,
    };
    document("ErrorResponse", "", |xml| {
        xml.element("Error", |xml| {
            for (name, text) in [("Type", kind.fault()), ("Code", kind.code), ("Message", message), ("Detail", "")] {
                xml.text(name, text);
            }
        });
        xml.text("RequestId", request_id);
    })
}

fn document(root: &str, action: &'static str, content: impl FnOnce(&mut Writer)) -> Vec<u8> {
    let mut xml = Writer { out: format!(r#"<?xml version="1.0"?><{root} xmlns="{NAMESPACE}">"#), action };
    content(&mut xml);
    xml.out.extend(["</", root, ">"]);
    xml.out.into_bytes()
}

struct Writer {
    out: String,
    action: &'static str,
}

impl Writer {
    fn element(&mut self, name: &str, content: impl FnOnce(&mut Self)) {
        self.out.extend(["<", name, ">"]);
        let start = self.out.len();
        content(self);
        if self.out.len() == start {
            self.out.insert(start - 1, '/');
        } else {
            self.out.extend(["</", name, ">"]);
        }
    }

    fn text(&mut self, name: &str, text: &str) {
        self.element(name, |xml| {
            for char in text.chars() {
                match char {
                    '&' => xml.out.push_str("&amp;"),
                    '<' => xml.out.push_str("&lt;"),
                    '>' => xml.out.push_str("&gt;"),
                    '"' => xml.out.push_str("&quot;"),
                    // A parser would turn it into a line feed.
                    '\r' => xml.out.push_str("&#xD;"),
                    _ if is_allowed_char(char) => xml.out.push(char),
                    // No message has such a character, but a tag or an error can.
                    _ => xml.out.push(char::REPLACEMENT_CHARACTER),
                }
            }
        });
    }

    /// A list or a map has no element of its own, only one for each item.
    fn value(&mut self, name: &str, value: &Value) {
        let singular = name.strip_suffix('s').unwrap_or(name);
        match (value, key_of_map(singular)) {
            (Value::Array(items), _) => {
                let name = match name {
                    "Successful" | "Results" => format!("{}ResultEntry", self.action),
                    "Failed" => "BatchResultErrorEntry".to_owned(),
                    "queueUrls" => "QueueUrl".to_owned(),
                    _ => singular.to_owned(),
                };
                items.iter().for_each(|item| self.value(&name, item));
            }
            (Value::Object(items), Some(key_name)) => {
                for (key, value) in items {
                    self.element(singular, |xml| {
                        xml.text(key_name, key);
                        xml.value("Value", value);
                    });
                }
            }
            (Value::Object(fields), None) => {
                self.element(name, |xml| fields.iter().for_each(|(name, value)| xml.value(name, value)));
            }
            (Value::String(text), _) => self.text(name, text),
            (other, _) => self.text(name, &other.to_string()),
        }
    }
}
