//! Rewrites a file so that different spellings of one schema become equal.
//!
//! Names become full names, members are sorted by number and options by name, and map entries become maps again.
//! Messages keep their order, because payloads select them by index.

use std::collections::BTreeSet;

use super::names::{Names, Steps, join, unknown_type};
use super::number;
use super::syntax::{
    Enum, Extend, Extensions, Field, FieldType, File, Group, Label, Message, Oneof, Range, Reserved, Service, Setting,
    Value, group_by_name,
};
use crate::InvalidSchema;

type Done = Result<(), InvalidSchema>;

pub(super) fn file(file: &File, names: &Names<'_>) -> Result<File, InvalidSchema> {
    let mut normalizer = Normalizer { names, steps: Steps::default() };
    let scope = &file.package;
    let mut file = file.clone();
    for imports in [&mut file.imports, &mut file.public_imports, &mut file.option_imports] {
        imports.sort();
        imports.dedup();
    }
    normalizer.options(scope, &mut file.options)?;
    normalizer.types(scope, &mut file.messages, &mut file.enums)?;
    normalizer.extends(scope, &mut file.extends)?;
    file.services.iter_mut().try_for_each(|service| normalizer.service(scope, service))?;
    Ok(file)
}

struct Normalizer<'a> {
    names: &'a Names<'a>,
    steps: Steps,
}

impl Normalizer<'_> {
    fn types(&mut self, scope: &str, messages: &mut Vec<Message>, enums: &mut [Enum]) -> Done {
        messages.retain(|message| !message.is_map_entry());
        for message in messages {
            let scope = join(scope, &message.name);
            self.members(&scope, message)?;
            self.types(&scope, &mut message.messages, &mut message.enums)?;
        }
        for item in enums {
            let scope = join(scope, &item.name);
            sort_reserved(&mut item.reserved);
            self.options(&scope, &mut item.options)?;
            item.constants.sort_by(|a, b| (a.number, &a.name).cmp(&(b.number, &b.name)));
            item.constants.iter_mut().try_for_each(|constant| self.options(&scope, &mut constant.options))?;
        }
        Ok(())
    }

    fn members(&mut self, scope: &str, message: &mut Message) -> Done {
        sort_reserved(&mut message.reserved);
        self.options(scope, &mut message.options)?;
        self.fields(scope, &mut message.fields)?;
        for Oneof { options, fields, groups, .. } in message.oneofs.iter_mut().filter(|oneof| !oneof.fields.is_empty())
        {
            self.options(scope, options)?;
            self.fields(scope, fields)?;
            self.groups(scope, groups)?;
        }
        message.oneofs.sort_by_key(|oneof| oneof.fields.first().map(|field| field.number));
        self.groups(scope, &mut message.groups)?;
        self.extensions(scope, &mut message.extensions)?;
        self.extends(scope, &mut message.extends)
    }

    fn groups(&mut self, scope: &str, groups: &mut [Group]) -> Done {
        groups.sort_by_key(|group| group.field.number);
        for Group { field, body } in groups {
            self.options(scope, &mut field.options)?;
            let scope = join(scope, &body.name);
            self.members(&scope, body)?;
            self.types(&scope, &mut body.messages, &mut body.enums)?;
        }
        Ok(())
    }

    fn fields(&mut self, scope: &str, fields: &mut [Field]) -> Done {
        fields.sort_by_key(|field| field.number);
        for field in fields {
            self.field_type(scope, field)?;
            field.options = field.bracketed();
            (field.default, field.json_name) = (None, None);
            self.options(scope, &mut field.options)?;
        }
        Ok(())
    }

    fn field_type(&mut self, scope: &str, field: &mut Field) -> Done {
        if let FieldType::Named(name) = &field.kind {
            self.steps.search(scope)?;
            let (full, declared) = self.names.find_type(scope, name).ok_or_else(|| unknown_type(scope, name))?;
            self.steps.add(declared.message.map_or(0, |message| message.options.len()))?;
            field.kind = match declared.map_entry() {
                None => FieldType::Named(format!(".{full}")),
                Some(entry) => {
                    self.steps.add(entry.fields.len())?;
                    entry.map_type().ok_or_else(|| {
                        InvalidSchema(format!(
                            "the map entry {full} needs a value, and a key of integer, bool or string"
                        ))
                    })?
                }
            };
        }
        if let FieldType::Map(_, value) = &mut field.kind {
            field.label = None;
            // Confluent's registry accepts a map of an unknown type.
            if let FieldType::Named(name) = &mut **value {
                self.steps.search(scope)?;
                if let Some((full, _)) = self.names.find_type(scope, name) {
                    *name = format!(".{full}");
                }
            }
        }
        Ok(())
    }

    fn full_name(&mut self, scope: &str, name: &str) -> Result<String, InvalidSchema> {
        self.steps.search(scope)?;
        let (full, _) = self.names.find_type(scope, name).ok_or_else(|| unknown_type(scope, name))?;
        Ok(format!(".{full}"))
    }

    /// Gives each range a statement of its own.
    fn extensions(&mut self, scope: &str, statements: &mut Vec<Extensions>) -> Done {
        for Extensions { ranges, mut options } in std::mem::take(statements) {
            self.options(scope, &mut options)?;
            self.steps.add(ranges.len() * options.iter().map(size).sum::<usize>())?;
            let single = |range: Range| Extensions { ranges: vec![shortest(range)], options: options.clone() };
            statements.extend(ranges.into_iter().map(single));
        }
        statements.sort_by_key(|statement| statement.ranges.first().map(|range| range.first));
        Ok(())
    }

    fn extends(&mut self, scope: &str, extends: &mut Vec<Extend>) -> Done {
        // An empty block stays, because it leaves a blank line in the text.
        let (empty, filled) = std::mem::take(extends).into_iter().partition(|extend| extend.fields.is_empty());
        *extends = empty;
        let mut fields = Vec::new();
        for extend in filled {
            let message = self.full_name(scope, &extend.message)?;
            fields.extend(extend.fields.into_iter().map(|field| (message.clone(), field)));
            if !extend.groups.is_empty() {
                extends.push(Extend { message, fields: Vec::new(), groups: extend.groups });
            }
        }
        extends.extend(Extend::gather(fields));
        extends.iter_mut().try_for_each(|extend| self.fields(scope, &mut extend.fields))
    }

    fn service(&mut self, scope: &str, service: &mut Service) -> Done {
        self.options(scope, &mut service.options)?;
        for method in &mut service.methods {
            method.request.message = self.full_name(scope, &method.request.message)?;
            method.response.message = self.full_name(scope, &method.response.message)?;
            self.options(scope, &mut method.options)?;
        }
        Ok(())
    }

    fn options(&mut self, scope: &str, options: &mut Vec<Setting>) -> Done {
        for option in options.iter_mut().filter(|option| option.name.custom) {
            self.steps.search(scope)?;
            if let Some((full, _)) = self.names.find_extension(scope, &option.name.text) {
                option.name.text = full;
                option.value = option.whole_value();
                option.path.clear();
            }
        }
        options.sort_by_cached_key(|option| {
            let feature = option.path.first().filter(|_| !option.name.custom && option.name.text == "features");
            (option.name.text.clone(), feature.map(|feature| feature.text.clone()))
        });
        for same in std::mem::take(options).chunk_by(|a, b| a.name.text == b.name.text) {
            match self.names.find_extension("", &same[0].name.text) {
                Some((_, found)) if found.field.label != Some(Label::Repeated) => options.extend(merge(same.iter())),
                _ => options.extend_from_slice(same),
            }
        }
        options.iter_mut().try_for_each(|option| match &mut option.value {
            Value::List(items) => items.iter_mut().try_for_each(|item| self.value(scope, item)),
            value => self.value(scope, value),
        })
    }

    fn value(&mut self, scope: &str, value: &mut Value) -> Done {
        match value {
            Value::Text(_) | Value::Word(_) => {}
            Value::Number(word) => {
                if let Some(decimal) = number::normalize(word) {
                    *word = decimal;
                }
            }
            Value::List(items) => {
                items.iter_mut().try_for_each(|item| self.value(scope, item))?;
                if items.len() == 1 {
                    *value = items.remove(0);
                }
            }
            Value::Map(entries) => {
                entries.retain(|(_, value)| !value.items().is_empty());
                for (key, value) in entries.iter_mut() {
                    self.key(scope, key)?;
                    self.value(scope, value)?;
                }
                entries.sort_by(|a, b| a.0.cmp(&b.0));
                entries.dedup_by(|later, earlier| later.0 == earlier.0);
            }
        }
        Ok(())
    }

    fn key(&mut self, scope: &str, key: &mut String) -> Done {
        if let Some(name) = key.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')) {
            self.steps.search(scope)?;
            if let Some((full, _)) = self.names.find_extension(scope, name) {
                *key = format!("[{full}]");
            }
        }
        Ok(())
    }
}

/// Joins the statements that set one option. Message values add up, and any other value replaces what came before.
pub(super) fn merge<'a>(statements: impl Iterator<Item = &'a Setting>) -> Option<Setting> {
    let mut last = None;
    let mut entries = Vec::new();
    for statement in statements {
        match statement.whole_value() {
            Value::Map(more) => entries.extend(more),
            _ => entries.clear(),
        }
        last = Some(statement);
    }
    let last = last?;
    let value = match last.whole_value() {
        Value::Map(_) => Value::Map(group_by_name(entries).into_iter().map(union).collect()),
        other => other,
    };
    Some(Setting { name: last.name.clone(), path: Vec::new(), value })
}

fn union((key, mut values): (String, Vec<Value>)) -> (String, Value) {
    if values.len() == 1 {
        return (key, values.remove(0));
    }
    let mut seen = BTreeSet::new();
    let distinct = values.iter().flat_map(Value::items).filter(|item| seen.insert(with_sorted_keys(item)));
    (key, Value::List(distinct.cloned().collect()))
}

fn with_sorted_keys(value: &Value) -> Value {
    match value {
        Value::List(items) => Value::List(items.iter().map(with_sorted_keys).collect()),
        Value::Map(entries) => {
            let mut entries: Vec<_> =
                entries.iter().map(|(key, value)| (key.clone(), with_sorted_keys(value))).collect();
            entries.sort_by(|a, b| a.0.cmp(&b.0));
            Value::Map(entries)
        }
        scalar => scalar.clone(),
    }
}

/// Returns roughly the bytes that a copy of the option takes.
fn size(option: &Setting) -> usize {
    fn value_size(value: &Value) -> usize {
        1 + match value {
            Value::Text(text) | Value::Word(text) | Value::Number(text) => text.len(),
            Value::List(items) => items.iter().map(value_size).sum(),
            Value::Map(entries) => entries.iter().map(|(key, value)| key.len() + value_size(value)).sum(),
        }
    }
    option.name.text.len() + value_size(&option.whole_value())
}

fn shortest(range: Range) -> Range {
    Range::new(range.first, range.last())
}

/// Gives each number, range and name a statement of its own. Ranges with one start are ordered by their ends as text.
fn sort_reserved(statements: &mut Vec<Vec<Reserved>>) {
    let mut items = statements.concat();
    items.sort_by_cached_key(|item| match item {
        Reserved::Numbers(range) => (range.first, range.to.map(|last| last.to_string())),
        Reserved::Name(name) => (i32::MAX, Some(name.clone())),
    });
    let statement = |item| match item {
        Reserved::Numbers(range) => vec![Reserved::Numbers(shortest(range))],
        name => vec![name],
    };
    *statements = items.into_iter().map(statement).collect();
}
