//! Options and their values.

use super::scanner::{Parsed, Scanner};
use crate::limits::MAX_DEPTH;
use crate::protobuf::syntax::{OptionName, Setting, Value};

/// Reads what follows the keyword `option`.
pub(super) fn statement(input: &mut Scanner<'_>) -> Parsed<Setting> {
    let option = setting(input, '=')?;
    input.expect(';')?;
    Ok(option)
}

/// Reads `[a = 1, b = 2]`, if it comes next.
pub(super) fn bracketed(input: &mut Scanner<'_>) -> Parsed<Vec<Setting>> {
    let mut options = Vec::new();
    if input.eat('[')? {
        options.push(setting(input, '=')?);
        while input.eat(',')? {
            options.push(setting(input, '=')?);
        }
        input.expect(']')?;
    }
    Ok(options)
}

fn setting(input: &mut Scanner<'_>, separator: char) -> Parsed<Setting> {
    let name = name(input)?;
    let mut path = Vec::new();
    while input.eat('.')? {
        let parts = self::name(input)?;
        if parts.custom {
            path.push(parts);
        } else {
            path.extend(parts.text.split('.').map(|part| OptionName { text: part.to_owned(), custom: false }));
        }
        if path.len() > MAX_DEPTH {
            return Err(input.too_deep());
        }
    }
    // Within a value, the colon before a nested message is optional.
    if separator != ':' || input.peek()? != Some('{') {
        input.expect(separator)?;
    }
    Ok(Setting { name, path, value: value(input)? })
}

fn name(input: &mut Scanner<'_>) -> Parsed<OptionName> {
    let opening = input.peek()?;
    let word = input.name()?;
    let text = if opening == Some('[') { format!("[{word}]") } else { word.to_owned() };
    Ok(OptionName { text, custom: opening == Some('(') })
}

fn value(input: &mut Scanner<'_>) -> Parsed<Value> {
    match input.peek()? {
        Some('{') => input.nested(map),
        Some('[') => input.nested(list),
        Some('"' | '\'') => input.string().map(Value::Text),
        Some('0'..='9' | '-') => Ok(Value::Number(input.word()?.to_owned())),
        _ => Ok(Value::Word(input.word()?.to_owned())),
    }
}

fn map(input: &mut Scanner<'_>) -> Parsed<Value> {
    input.expect('{')?;
    let mut entries = Vec::new();
    while !input.eat('}')? {
        let Setting { name, path, value } = setting(input, ':')?;
        if !path.is_empty() {
            return Err(input.error(format_args!("the key {} has a path; nest its parts in braces", name.text)));
        }
        entries.push((name.text, value));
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
        }
    }
    Ok(Value::List(items))
}
