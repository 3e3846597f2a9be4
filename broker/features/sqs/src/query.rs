//! Requests in the query protocol. Their form fields become the JSON that the actions take.

use std::borrow::Cow;
use std::collections::BTreeMap;

use hyper::Uri;
use percent_encoding::percent_decode;
use serde_json::{Map, Value};

use crate::actions::Action;
use crate::error::{INVALID_ACTION, MALFORMED, NO_ACTION, Result, invalid, missing};
use crate::input::MAX_VALUES;

/// The most parts of a field's name, as in `SendMessageBatchRequestEntry.1.MessageAttribute.1.Value.DataType`.
const MAX_DEPTH: usize = 8;
const NUMBERS: [&str; 6] = [
    "DelaySeconds",
    "MaxNumberOfMessages",
    "MaxNumberOfMessagesPerSecond",
    "MaxResults",
    "VisibilityTimeout",
    "WaitTimeSeconds",
];
/// In JSON, the names of lists and maps end in `s`.
const LISTS: [&str; 4] = ["AttributeName", "MessageAttributeName", "MessageSystemAttributeName", "TagKey"];

/// Returns what the items of a map call their keys.
pub(crate) fn key_of_map(item: &str) -> Option<&'static str> {
    match item {
        "Attribute" | "MessageAttribute" | "MessageSystemAttribute" => Some("Name"),
        "Tag" => Some("Key"),
        _ => None,
    }
}

/// Returns the decoded names and values of a form or a query string.
pub(crate) fn pairs(form: &[u8]) -> impl Iterator<Item = [Vec<u8>; 2]> {
    let decode = |text: &[u8]| {
        let spaced: Vec<_> = text.iter().map(|byte| if *byte == b'+' { b' ' } else { *byte }).collect();
        Cow::from(percent_decode(&spaced)).into_owned()
    };
    form.split(|byte| *byte == b'&').filter(|pair| !pair.is_empty()).map(move |pair| {
        let mut parts = pair.splitn(2, |byte| *byte == b'=');
        [parts.next(), parts.next()].map(|part| decode(part.unwrap_or_default()))
    })
}

/// Returns a request's action and parameters. Without a `QueueUrl`, the path names the queue.
pub(crate) fn parse(uri: &Uri, body: &[u8]) -> Result<(Action, Value)> {
    let mut root = Field::default();
    let mut parts = 0;
    for pair in pairs(uri.query().unwrap_or_default().as_bytes()).chain(pairs(body)) {
        let [Ok(name), Ok(text)] = pair.map(String::from_utf8) else {
            return Err(MALFORMED.because("A parameter of the request is not UTF-8."));
        };
        let mut field = &mut root;
        for part in name.splitn(MAX_DEPTH, '.') {
            field = field.parts.entry(part.to_owned()).or_default();
            parts += 1;
        }
        if parts > MAX_VALUES {
            return Err(MALFORMED.because(format!("The request's parameters have more than {MAX_VALUES} parts.")));
        }
        if field.text.replace(text).is_some() {
            return Err(MALFORMED.because(format!("The request repeats the parameter {name:.200}.")));
        }
    }
    let name = root.take_text("Action").ok_or_else(|| NO_ACTION.because("This port serves SQS; name an Action."))?;
    let unknown = || INVALID_ACTION.because(format!("The action {name:.200} is not valid for this endpoint."));
    let is_queue_url = uri.path().rsplit('/').nth(1).is_some_and(|account| account.parse::<u64>().is_ok());
    let fits_path = |action: &Action| !(is_queue_url && matches!(action, Action::CreateQueue | Action::ListQueues));
    let action = Action::named(&name).filter(fits_path).ok_or_else(unknown)?;
    if uri.path() != "/" {
        root.parts.entry("QueueUrl".to_owned()).or_default().text.get_or_insert_with(|| uri.path().to_owned());
    }
    Ok((action, root.into_json()?))
}

/// The fields whose names begin with the same parts.
#[derive(Default)]
struct Field {
    text: Option<String>,
    parts: BTreeMap<String, Field>,
}

impl Field {
    fn take_text(&mut self, name: &str) -> Option<String> {
        self.parts.remove(name)?.text
    }

    fn into_json(self) -> Result<Value> {
        if let Some(text) = self.text {
            return Ok(text.into());
        }
        let mut object = Map::new();
        for (name, field) in self.parts {
            let item = name.strip_suffix('s').unwrap_or(&name);
            if let Some(key) = key_of_map(item) {
                object.insert(format!("{item}s"), field.into_map(item, key)?);
            } else if LISTS.contains(&item) {
                object.insert(format!("{item}s"), field.into_list()?);
            } else if name == "Entries" || name.ends_with("BatchRequestEntry") {
                object.insert("Entries".to_owned(), field.into_list()?);
            } else if NUMBERS.contains(&name.as_str()) {
                let text = field.text.unwrap_or_default();
                let number: i64 = text.parse().map_err(|_| invalid(&name, &text, "Must be an integer"))?;
                object.insert(name, number.into());
            } else {
                object.insert(name, field.into_json()?);
            }
        }
        Ok(object.into())
    }

    /// Returns the items in the order of their numbers. One item may lack a number, and an empty text is no item.
    fn into_items(self) -> impl Iterator<Item = Self> {
        let mut unnumbered = Self { text: self.text.filter(|text| !text.is_empty()), ..Self::default() };
        let mut items = Vec::new();
        for (name, field) in self.parts {
            match name.parse::<u32>() {
                Ok(number) => items.push((number, field)),
                Err(_) => _ = unnumbered.parts.insert(name, field),
            }
        }
        if unnumbered.text.is_some() || !unnumbered.parts.is_empty() {
            items.push((0, unnumbered));
        }
        items.sort_by_key(|(number, _)| *number);
        items.into_iter().map(|(_, item)| item)
    }

    fn into_list(self) -> Result<Value> {
        self.into_items().map(Self::into_json).collect()
    }

    fn into_map(self, name: &str, key: &str) -> Result<Value> {
        let mut map = Map::new();
        for mut item in self.into_items() {
            let key = item.take_text(key).ok_or_else(|| missing(&format!("{name}.{key}")))?;
            let value = item.parts.remove("Value").ok_or_else(|| missing(&format!("{name}.Value")))?;
            map.insert(key, value.into_json()?);
        }
        Ok(map.into())
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn items_follow_their_numbers_and_one_needs_none() {
        let form = b"TagKey.10=c&TagKey.2=a+%2B&Tag.Key=k&Tag.Value=&AttributeName=All&Entries=&MaxResults=3";
        let json = json!({
            "QueueUrl": "/0/jobs", "TagKeys": ["a +", "c"], "Tags": { "k": "" }, "AttributeNames": ["All"],
            "Entries": [], "MaxResults": 3,
        });
        assert_eq!(parse(&Uri::from_static("/0/jobs?Action=TagQueue"), form), Ok((Action::TagQueue, json)));
    }

    #[test]
    fn ambiguous_and_oversized_forms_are_refused() {
        let many = Vec::from_iter((0..MAX_VALUES).map(|number| number.to_string())).join("&");
        for form in ["Action=DeleteQueue", "MessageBody=%ff", &many] {
            let error = parse(&Uri::from_static("/?Action=SendMessage"), form.as_bytes()).unwrap_err();
            assert_eq!(error.kind, MALFORMED);
        }
    }
}
