//! Options and their values.

use super::scanner::{Parsed, Scanner};
use crate::limits::MAX_DEPTH;
use crate::protobuf::syntax::{OptionName, Setting, Value};

/// Reads what follows the keyword `option`.
pub(super) fn statement(input: &mut Scanner<'_>) -> Parsed<Setting> {
    let option = setting(input, false)?;
    input.expect(';')?;
    Ok(option)
}

/// Reads `[a = 1, b = 2]`, if it comes next.
pub(super) fn bracketed(input: &mut Scanner<'_>) -> Parsed<Vec<Setting>> {
    of_field(input, false)
}

/// The same after a field, whose type decides how to read its default.
pub(super) fn of_field(input: &mut Scanner<'_>, is_bytes: bool) -> Parsed<Vec<Setting>> {
    let mut options = Vec::new();
    if input.eat('[')? {
        while options.is_empty() || input.eat(',')? {
            options.push(setting(input, is_bytes)?);
        }
        input.expect(']')?;
    }
    Ok(options)
}

fn setting(input: &mut Scanner<'_>, is_bytes: bool) -> Parsed<Setting> {
    let mut path = Vec::new();
    let mut has_more = true;
    while has_more {
        let mut parts = name(input)?;
        has_more = if parts.text.ends_with('.') && !matches!(input.peek()?, Some('=' | '.')) {
            parts.text.pop();
            true
        } else {
            input.eat('.')?
        };
        // Confluent's registry takes `a.b` for one name, and sorts by it.
        if parts.custom || (path.is_empty() && input.edition() == 0) {
            path.push(parts);
        } else {
            path.extend(parts.text.split('.').map(|part| OptionName { text: part.to_owned(), custom: false }));
        }
        if path.len() > MAX_DEPTH + 1 {
            return Err(input.too_deep());
        }
    }
    let name = path.remove(0);
    input.expect('=')?;
    let is_bytes = is_bytes && !name.custom && name.text == "default" && input.at_string()?;
    if input.peek()? == Some('<') {
        return Err(input.expected("a value"));
    }
    Ok(Setting { name, path, value: if is_bytes { Value::Text(input.bytes()?) } else { value(input)? } })
}

fn name(input: &mut Scanner<'_>) -> Parsed<OptionName> {
    if input.eat('(')? {
        let text = input.full_name()?;
        input.expect(')')?;
        return Ok(OptionName { text, custom: true });
    }
    if !input.eat('[')? {
        return Ok(OptionName { text: input.word()?.to_owned(), custom: false });
    }
    // An extension, or the type URL of an `Any`.
    let mut parts = Vec::new();
    while parts.is_empty() || input.eat('/')? {
        parts.push(input.full_name()?);
    }
    input.expect(']')?;
    Ok(OptionName { text: format!("[{}]", parts.join("/")), custom: false })
}

fn value(input: &mut Scanner<'_>) -> Parsed<Value> {
    match input.peek()? {
        Some('{') => input.nested(|input| map(input, '{', '}')),
        Some('<') => input.nested(|input| map(input, '<', '>')),
        Some('[') => input.nested(list),
        Some('"' | '\'') => input.string().map(Value::Text),
        Some('0'..='9' | '-') => input.signed().map(Value::Number),
        _ => Ok(Value::Word(input.word()?.to_owned())),
    }
}

fn map(input: &mut Scanner<'_>, open: char, close: char) -> Parsed<Value> {
    input.expect(open)?;
    let mut entries = Vec::new();
    while !input.eat(close)? {
        let key = name(input)?;
        input.tolerate(key.custom, "within a value, an extension stands in brackets; replace the parentheses");
        // The colon before messages is optional.
        if !matches!(input.peek()?, Some('{' | '<' | '[')) {
            input.expect(':')?;
        }
        entries.push((key.text, value(input)?));
        if !input.eat(',')? {
            input.eat(';')?;
        }
    }
    Ok(Value::map(entries))
}

fn list(input: &mut Scanner<'_>) -> Parsed<Value> {
    input.expect('[')?;
    let mut items = Vec::new();
    while !input.eat(']')? {
        items.push(value(input)?);
        if input.peek()? != Some(']') {
            input.expect(',')?;
            let is_last = input.peek()? == Some(']');
            input.tolerate(is_last, "a list cannot end with a comma; remove it");
        }
    }
    Ok(Value::List(items))
}
