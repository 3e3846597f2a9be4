//! Reads `.proto` text. It accepts the grammar of `protoc` and that of Confluent's registry, and checks little else.

mod options;
mod scanner;

use std::collections::BTreeSet;

use self::scanner::{Parsed, Scanner};
use super::syntax::{
    Argument, Constant, EDITIONS, Enum, Extend, Extensions, Field, FieldType, File, Group, Label, MAX_NUMBER, Message,
    Method, Oneof, Range, Reserved, Service, Setting, Syntax, Type, Value, Visibility, label_name,
};

pub(super) fn file(text: &str) -> Parsed<File> {
    let mut input = Scanner::new(text);
    let file = statements(&mut input);
    if !input.has_split_keyword {
        return file;
    }
    // In Confluent's grammar, `stream.v1.Event` is one name. Stored text keeps that meaning.
    let mut input = Scanner::new(text);
    input.splits_keywords = false;
    let is_stored = |other: &File| super::print::file(other, super::print::Style::Plain) == text;
    statements(&mut input).ok().filter(|other| file.is_err() || is_stored(other)).map_or(file, Ok)
}

fn statements(input: &mut Scanner<'_>) -> Parsed<File> {
    let mut file = File::default();
    let mut is_first = true;
    while input.peek()?.is_some() {
        if !input.eat(';')? {
            file_statement(input, &mut file, is_first)?;
        }
        is_first = false;
    }
    check_unique(file.messages.iter().map(|message| &message.name).chain(file.enums.iter().map(|item| &item.name)))?;
    check_unique(file.services.iter().map(|service| &service.name))?;
    Ok(File { syntax: input.syntax, tolerated: input.tolerated.take(), ..file })
}

/// Returns whether the text can be a value without quotes.
pub(super) fn is_word(text: &str) -> bool {
    Scanner::new(text).word() == Ok(text)
}

fn check_unique<'a>(mut names: impl Iterator<Item = &'a String>) -> Parsed<()> {
    let mut seen = BTreeSet::new();
    match names.find(|name| !seen.insert(*name)) {
        Some(name) => Err(crate::InvalidSchema(format!("{name} is declared twice; rename or remove one"))),
        None => Ok(()),
    }
}

fn file_statement(input: &mut Scanner<'_>, file: &mut File, is_first: bool) -> Parsed<()> {
    let word = input.first_word(&["extend"])?;
    let (visibility, word) = visibility(input, word)?;
    match word {
        "syntax" | "edition" if is_first => input.syntax = Some(syntax(input, word)?),
        "syntax" | "edition" => return Err(input.error(format_args!("{word} must be the first statement"))),
        "package" => {
            input.tolerate(!file.package.is_empty(), "the file has two packages; remove one");
            file.package = input.full_name()?;
            input.expect(';')?;
        }
        "import" => import(input, file)?,
        "option" => file.options.push(options::statement(input)?),
        "message" => file.messages.push(message(input, visibility)?),
        "enum" => file.enums.push(enumeration(input, visibility)?),
        "extend" => file.extends.push(extend(input)?),
        "service" => file.services.push(service(input)?),
        other => misplaced(input, other, "message, enum, import, package, option, extend or service")?,
    }
    Ok(())
}

/// Refuses a statement that does not belong here. Confluent's registry skips `reserved`, unless it ends the text.
fn misplaced(input: &mut Scanner<'_>, word: &str, expected: &str) -> Parsed<()> {
    let mut ahead = input.clone();
    if word == "reserved" && reserved(&mut ahead).is_ok() && !ahead.at_end() {
        *input = ahead;
        input.tolerate(true, "reserved belongs in a message or an enum; move it there");
        return Ok(());
    }
    Err(input.error(format_args!("expected {expected}, but found {word:?}")))
}

/// If `word` is `export` or `local`, reads the keyword after it.
fn visibility<'a>(input: &mut Scanner<'a>, word: &'a str) -> Parsed<(Option<Visibility>, &'a str)> {
    let visibility = match (word, input.edition()) {
        ("export", 2024..) => Visibility::Export,
        ("local", 2024..) => Visibility::Local,
        _ => return Ok((None, word)),
    };
    match input.word()? {
        next @ ("message" | "enum") => Ok((Some(visibility), next)),
        next => Err(input.error(format_args!("expected message or enum after {word}, but found {next:?}"))),
    }
}

fn syntax(input: &mut Scanner<'_>, keyword: &str) -> Parsed<Syntax> {
    input.expect('=')?;
    let name = input.string()?;
    let syntax = if keyword == "edition" {
        let years = EDITIONS.map(|(year, _)| year);
        let known = years.into_iter().find(|year| year.to_string() == name).map(Syntax::Edition);
        known.ok_or_else(|| input.error(format_args!("{name:?} is no known edition; use one of {years:?}")))?
    } else {
        let known = Syntax::from_name(&name);
        known.ok_or_else(|| input.error(format_args!("{name:?} is no syntax; use \"proto2\" or \"proto3\"")))?
    };
    input.expect(';')?;
    Ok(syntax)
}

fn import(input: &mut Scanner<'_>, file: &mut File) -> Parsed<()> {
    let word = if input.at_string()? { None } else { Some(input.word()?) };
    let is_late = word != Some("option") && !file.option_imports.is_empty();
    input.tolerate(is_late, "option imports come last; move this import before them");
    let (imports, unquoted) = match (word, input.edition()) {
        (Some("public"), _) => (&mut file.public_imports, None),
        (Some("weak"), ..2024) => (&mut file.weak_imports, None),
        (Some("weak"), _) => return Err(input.error("this edition has no weak imports; use import option")),
        (Some("option"), 2024..) => (&mut file.option_imports, None),
        _ => (&mut file.imports, word),
    };
    let is_quoted = input.at_string()?;
    let path = match unquoted {
        Some(path) => path.to_owned(),
        None if is_quoted => input.string()?,
        None => input.word()?.to_owned(),
    };
    let clean = clean_path(&path);
    input.tolerate(!is_quoted || clean != path, format_args!("this is no valid path; write {clean:?}"));
    imports.push(clean);
    input.expect(';')
}

fn clean_path(path: &str) -> String {
    const SLASHES: [char; 2] = ['/', '\\'];
    let parts: Vec<_> = path.split(SLASHES).filter(|part| !matches!(*part, "" | ".")).collect();
    match (path.starts_with(SLASHES), parts.is_empty()) {
        (true, _) => format!("/{}", parts.join("/")),
        (false, true) => ".".to_owned(),
        (false, false) => parts.join("/"),
    }
}

/// Reads a block in braces. Calls `statement` after the first word of each statement.
fn block<'a>(input: &mut Scanner<'a>, statement: impl FnMut(&mut Scanner<'a>, &'a str) -> Parsed<()>) -> Parsed<()> {
    read_block(input, true, statement)
}

/// The same for oneofs, which cannot have empty statements.
fn strict_block<'a>(
    input: &mut Scanner<'a>,
    statement: impl FnMut(&mut Scanner<'a>, &'a str) -> Parsed<()>,
) -> Parsed<()> {
    read_block(input, false, statement)
}

fn read_block<'a>(
    input: &mut Scanner<'a>,
    allows_empty: bool,
    mut statement: impl FnMut(&mut Scanner<'a>, &'a str) -> Parsed<()>,
) -> Parsed<()> {
    input.expect('{')?;
    input.nested(|input| {
        while !input.eat('}')? {
            if input.peek()?.is_none() {
                return Err(input.expected("'}'"));
            }
            if !(allows_empty && input.eat(';')?) {
                let word = input.first_word(&["optional", "required", "repeated", "extend"])?;
                statement(input, word)?;
            }
        }
        Ok(())
    })
}

fn message(input: &mut Scanner<'_>, visibility: Option<Visibility>) -> Parsed<Message> {
    let mut message = Message { visibility, name: input.name()?.to_owned(), ..Message::default() };
    body(input, &mut message)?;
    Ok(message)
}

fn body(input: &mut Scanner<'_>, parent: &mut Message) -> Parsed<()> {
    block(input, |input, word| {
        match visibility(input, word)? {
            (visibility, "message") => parent.messages.push(message(input, visibility)?),
            (visibility, "enum") => parent.enums.push(enumeration(input, visibility)?),
            _ => member(input, word, parent)?,
        }
        Ok(())
    })
}

/// Reads a statement of a message. It is apart from [`message`] to keep the frames of that recursion small.
fn member(input: &mut Scanner<'_>, word: &str, message: &mut Message) -> Parsed<()> {
    match word {
        "option" => message.options.push(options::statement(input)?),
        "reserved" => message.reserved.push(reserved(input)?),
        "extend" => message.extends.push(extend(input)?),
        "oneof" => message.oneofs.push(oneof(input)?),
        "extensions" => message.extensions.push(extensions(input)?),
        _ => match label_and_type(input, word)? {
            (label, kind) if is_group(&kind) => message.groups.push(group(input, label)?),
            (label, kind) => message.fields.push(field(input, label, kind)?),
        },
    }
    Ok(())
}

fn label_and_type(input: &mut Scanner<'_>, word: &str) -> Parsed<(Option<Label>, FieldType)> {
    let label =
        [Label::Optional, Label::Required, Label::Repeated].into_iter().find(|&label| label_name(label) == word);
    let first = if label.is_some() { input.word()? } else { word };
    let kind = field_type(input, first)?;
    let is_map = matches!(kind, FieldType::Map(..));
    let is_proto3 = input.syntax == Some(Syntax::Proto3);
    match label {
        Some(Label::Optional | Label::Required) if input.edition() > 0 => {
            Err(input.error(format_args!("editions have no label {word}; remove it, and use features.field_presence")))
        }
        Some(Label::Required) if is_proto3 => Err(input.error("proto3 has no required fields; remove the label")),
        Some(_) if is_map => Err(input.error("a map takes no label; remove it")),
        None if !is_map && !is_proto3 && input.edition() == 0 => Err(input.error(format_args!(
            "expected optional, required or repeated before {word:?}; add one, or begin with syntax = \"proto3\";"
        ))),
        _ => Ok((label, kind)),
    }
}

fn field_type(input: &mut Scanner<'_>, word: &str) -> Parsed<FieldType> {
    if word != "map" || input.peek()? != Some('<') {
        return Ok(FieldType::from_name(&input.dotted(word)?));
    }
    let mut type_after = |mark| {
        input.expect(mark)?;
        let word = input.word()?;
        input.nested(|input| field_type(input, word))
    };
    let key = type_after('<')?;
    let value = type_after(',')?;
    input.expect('>')?;
    FieldType::map(key, value).ok_or_else(|| input.error("the key of a map must be an integer, a bool or a string"))
}

fn is_group(kind: &FieldType) -> bool {
    matches!(kind, FieldType::Named(name) if name == "group")
}

fn field(input: &mut Scanner<'_>, label: Option<Label>, kind: FieldType) -> Parsed<Field> {
    let name = input.name()?;
    let mut field = Field::new(label, kind, name, number_of(input, name)?);
    field_options(input, &mut field)?;
    input.expect(';')?;
    Ok(field)
}

fn field_options(input: &mut Scanner<'_>, field: &mut Field) -> Parsed<()> {
    let is_bytes = field.kind == FieldType::Scalar(Type::Bytes);
    for option in options::of_field(input, is_bytes)? {
        let is_quoted = matches!(option.value, Value::Text(_));
        let (slot, needs_quotes) = match (option.name.text.as_str(), option.name.custom) {
            // Confluent prints bytes without quotes.
            ("default", false) if is_bytes => (&mut field.default, is_quoted),
            ("default", false) => (&mut field.default, field.kind == FieldType::Scalar(Type::String)),
            ("json_name", false) => (&mut field.json_name, true),
            _ => {
                field.options.push(option);
                continue;
            }
        };
        let what = format!("{} of {}", option.name.text, field.name);
        let text = option.value.scalar().filter(|_| option.path.is_empty());
        let text = text.ok_or_else(|| input.error(format_args!("{what} must be a single value")))?;
        let remedy = if needs_quotes { "put it in quotes" } else { "remove the quotes" };
        input.tolerate(is_quoted != needs_quotes, format_args!("{what} has the wrong type; {remedy}"));
        input.tolerate(slot.is_some(), format_args!("{what} is set twice; remove one"));
        *slot = Some(text.to_owned());
    }
    Ok(())
}

/// Reads `= 1` after the name of a field or a constant.
fn number_of(input: &mut Scanner<'_>, name: &str) -> Parsed<i32> {
    if name.starts_with(|c: char| c.is_ascii_digit()) {
        return Err(input.error(format_args!("the name {name} starts with a digit; start it with a letter")));
    }
    input.expect('=')?;
    input.integer()
}

fn oneof(input: &mut Scanner<'_>) -> Parsed<Oneof> {
    let mut oneof = Oneof { name: input.name()?.to_owned(), ..Oneof::default() };
    strict_block(input, |input, word| {
        match word {
            "option" => oneof.options.push(options::statement(input)?),
            "group" => oneof.groups.push(group(input, None)?),
            _ => {
                let kind = field_type(input, word)?;
                oneof.fields.push(field(input, None, kind)?);
            }
        }
        Ok(())
    })?;
    Ok(oneof)
}

fn group(input: &mut Scanner<'_>, label: Option<Label>) -> Parsed<Group> {
    let is_proto2 = matches!(input.syntax, None | Some(Syntax::Proto2));
    input.tolerate(!is_proto2, "only proto2 has groups; use a message");
    let name = input.word()?.to_owned();
    let is_capital = name.starts_with(|first: char| first.is_ascii_uppercase());
    input.tolerate(!is_capital, "the name of a group must start with a capital letter");
    input.expect('=')?;
    let field = Field::new(label, FieldType::Named(name.clone()), &name.to_ascii_lowercase(), input.integer()?);
    let mut group = Group { field, body: Message { name, ..Message::default() } };
    field_options(input, &mut group.field)?;
    body(input, &mut group.body)?;
    Ok(group)
}

fn extend(input: &mut Scanner<'_>) -> Parsed<Extend> {
    let message = input.full_name()?;
    let mut members = Message::default();
    block(input, |input, word| match word {
        "enum" | "extend" | "oneof" | "extensions" => misplaced(input, word, "a field"),
        _ => member(input, word, &mut members),
    })?;
    let has_more = !members.options.is_empty() || !members.reserved.is_empty();
    input.tolerate(has_more, "an extend block holds only fields; remove the other statements");
    Ok(Extend { message, fields: members.fields, groups: members.groups })
}

fn reserved(input: &mut Scanner<'_>) -> Parsed<Vec<Reserved>> {
    let is_edition = input.edition() > 0;
    let mut items = Vec::new();
    while items.is_empty() || input.eat(',')? {
        items.push(match input.peek()? {
            Some('"' | '\'') if is_edition => {
                return Err(input.error("editions reserve names without quotes; remove them"));
            }
            Some('"' | '\'') => Reserved::Name(input.string()?),
            Some('a'..='z' | 'A'..='Z' | '_') if is_edition => Reserved::Name(input.word()?.to_owned()),
            _ => Reserved::Numbers(range(input)?),
        });
    }
    let names = items.iter().filter(|item| matches!(item, Reserved::Name(_))).count();
    input.tolerate(names > 0 && names < items.len(), "one statement reserves names and numbers; split it");
    input.expect(';')?;
    Ok(items)
}

fn extensions(input: &mut Scanner<'_>) -> Parsed<Extensions> {
    let mut ranges = vec![range(input)?];
    while input.eat(',')? {
        ranges.push(range(input)?);
    }
    let options = options::bracketed(input)?;
    input.expect(';')?;
    Ok(Extensions { ranges, options })
}

fn range(input: &mut Scanner<'_>) -> Parsed<Range> {
    let first = input.integer()?;
    if input.peek()? != Some('t') {
        return Ok(Range { first, to: None });
    }
    input.keyword("to")?;
    let last = if input.peek()? == Some('m') { input.keyword("max").map(|()| MAX_NUMBER) } else { input.integer() }?;
    Ok(Range { first, to: Some(last) })
}

fn enumeration(input: &mut Scanner<'_>, visibility: Option<Visibility>) -> Parsed<Enum> {
    let mut item = Enum { visibility, name: input.name()?.to_owned(), ..Enum::default() };
    block(input, |input, word| {
        match word {
            "option" => item.options.push(options::statement(input)?),
            "reserved" => item.reserved.push(reserved(input)?),
            name => {
                let number = number_of(input, name)?;
                item.constants.push(Constant { name: name.to_owned(), number, options: options::bracketed(input)? });
                input.expect(';')?;
            }
        }
        Ok(())
    })?;
    Ok(item)
}

fn service(input: &mut Scanner<'_>) -> Parsed<Service> {
    let mut service = Service { name: input.name()?.to_owned(), ..Service::default() };
    block(input, |input, word| {
        match word {
            "option" => service.options.push(options::statement(input)?),
            "rpc" => service.methods.push(method(input)?),
            other => misplaced(input, other, "rpc or option")?,
        }
        Ok(())
    })?;
    Ok(service)
}

fn method(input: &mut Scanner<'_>) -> Parsed<Method> {
    let name = input.name()?.to_owned();
    let request = argument(input)?;
    input.keyword("returns")?;
    let response = argument(input)?;
    let mut options: Vec<Setting> = Vec::new();
    if !input.eat(';')? {
        block(input, |input, word| match word {
            "option" => options::statement(input).map(|option| options.push(option)),
            other => misplaced(input, other, "option"),
        })?;
    }
    Ok(Method { name, request, response, options })
}

fn argument(input: &mut Scanner<'_>) -> Parsed<Argument> {
    input.expect('(')?;
    let first = input.first_word(&["stream"])?;
    let stream = first == "stream";
    let message = if stream { input.full_name()? } else { input.dotted(first)? };
    input.expect(')')?;
    Ok(Argument { stream, message })
}
