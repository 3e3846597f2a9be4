//! Reads `.proto` text. Like Confluent's registry, it checks the grammar and little else.

mod options;
mod scanner;

use std::collections::BTreeSet;

use self::scanner::{Parsed, Scanner};
use super::syntax::{
    Argument, Constant, Enum, Extend, Extensions, Field, FieldType, File, Group, Label, MAX_NUMBER, Message, Method,
    Oneof, Range, Reserved, Service, Setting, Syntax, label_name,
};

pub(super) fn file(text: &str) -> Parsed<File> {
    let input = &mut Scanner::new(text);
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
    Ok(file)
}

fn check_unique<'a>(mut names: impl Iterator<Item = &'a String>) -> Parsed<()> {
    let mut seen = BTreeSet::new();
    match names.find(|name| !seen.insert(*name)) {
        Some(name) => Err(crate::InvalidSchema(format!("{name} is declared twice; rename or remove one"))),
        None => Ok(()),
    }
}

fn file_statement(input: &mut Scanner<'_>, file: &mut File, is_first: bool) -> Parsed<()> {
    match input.word()? {
        "syntax" if is_first => file.syntax = Some(syntax(input)?),
        "syntax" => return Err(input.error("syntax must be the first statement")),
        "edition" => return Err(input.error("editions are not supported; use syntax \"proto2\" or \"proto3\"")),
        "package" => {
            file.package = input.name()?.to_owned();
            input.expect(';')?;
        }
        "import" => import(input, file)?,
        "option" => file.options.push(options::statement(input)?),
        "message" => file.messages.push(message(input, file.syntax)?),
        "enum" => file.enums.push(enumeration(input)?),
        "extend" => file.extends.push(extend(input, file.syntax)?),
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
        return Ok(());
    }
    Err(input.error(format_args!("expected {expected}, but found {word:?}")))
}

fn syntax(input: &mut Scanner<'_>) -> Parsed<Syntax> {
    input.expect('=')?;
    let name = input.string()?;
    let syntax = Syntax::from_name(&name)
        .ok_or_else(|| input.error(format_args!("{name:?} is no syntax; use \"proto2\" or \"proto3\"")))?;
    input.expect(';')?;
    Ok(syntax)
}

fn import(input: &mut Scanner<'_>, file: &mut File) -> Parsed<()> {
    let mut text = || if input.at_string()? { input.string() } else { input.word().map(str::to_owned) };
    match text()?.as_str() {
        "public" => file.public_imports.push(clean_path(&text()?)),
        // The stored text has no weak imports.
        "weak" => drop(text()?),
        path => file.imports.push(clean_path(path)),
    }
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

/// The same for oneofs and groups, which cannot have empty statements.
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
                let word = input.word()?;
                statement(input, word)?;
            }
        }
        Ok(())
    })
}

fn message(input: &mut Scanner<'_>, syntax: Option<Syntax>) -> Parsed<Message> {
    let mut parent = Message { name: input.name()?.to_owned(), ..Message::default() };
    block(input, |input, word| {
        match word {
            "message" => parent.messages.push(message(input, syntax)?),
            _ => member(input, word, syntax, &mut parent)?,
        }
        Ok(())
    })?;
    Ok(parent)
}

/// Reads a statement of a message. It is apart from [`message`] to keep the frames of that recursion small.
fn member(input: &mut Scanner<'_>, word: &str, syntax: Option<Syntax>, message: &mut Message) -> Parsed<()> {
    match word {
        "option" => message.options.push(options::statement(input)?),
        "reserved" => message.reserved.push(reserved(input)?),
        "enum" => message.enums.push(enumeration(input)?),
        "extend" => message.extends.push(extend(input, syntax)?),
        "oneof" => message.oneofs.push(oneof(input, syntax)?),
        "extensions" => message.extensions.push(extensions(input)?),
        _ => match label_and_type(input, word, syntax)? {
            (label, kind) if is_group(&kind) => message.groups.push(group(input, label, syntax)?),
            (label, kind) => message.fields.push(field(input, label, kind)?),
        },
    }
    Ok(())
}

fn label_and_type(input: &mut Scanner<'_>, word: &str, syntax: Option<Syntax>) -> Parsed<(Option<Label>, FieldType)> {
    let label =
        [Label::Optional, Label::Required, Label::Repeated].into_iter().find(|&label| label_name(label) == word);
    let first = if label.is_some() { input.word()? } else { word };
    let kind = field_type(input, first)?;
    let (is_map, is_proto3) = (matches!(kind, FieldType::Map(..)), syntax == Some(Syntax::Proto3));
    match label {
        Some(Label::Required) if is_proto3 => Err(input.error("proto3 has no required fields; remove the label")),
        Some(_) if is_map => Err(input.error("a map takes no label; remove it")),
        None if !is_map && !is_proto3 => Err(input.error(format_args!(
            "expected optional, required or repeated before {word:?}; add one, or begin with syntax = \"proto3\";"
        ))),
        _ => Ok((label, kind)),
    }
}

fn field_type(input: &mut Scanner<'_>, word: &str) -> Parsed<FieldType> {
    if word != "map" {
        return Ok(FieldType::from_name(word));
    }
    let mut type_after = |mark| {
        input.expect(mark)?;
        let word = input.word()?;
        input.nested(|input| field_type(input, word))
    };
    let (key, value) = (type_after('<')?, type_after(',')?);
    input.expect('>')?;
    FieldType::map(key, value).ok_or_else(|| input.error("the key of a map must be an integer, a bool or a string"))
}

fn is_group(kind: &FieldType) -> bool {
    matches!(kind, FieldType::Named(name) if name == "group")
}

fn field(input: &mut Scanner<'_>, label: Option<Label>, kind: FieldType) -> Parsed<Field> {
    let name = input.name()?;
    let mut field = Field::new(label, kind, name, number_of(input, name)?);
    for option in options::bracketed(input)? {
        let single = || {
            let text = option.value.scalar().filter(|_| option.path.is_empty()).map(str::to_owned);
            text.ok_or_else(|| input.error(format_args!("{} of {name} must be a single value", option.name.text)))
        };
        match option.name.text.as_str() {
            "default" => field.default = Some(single()?),
            "json_name" => field.json_name = Some(single()?),
            _ => field.options.push(option),
        }
    }
    input.expect(';')?;
    Ok(field)
}

/// Reads `= 1` after the name of a field or a constant.
fn number_of(input: &mut Scanner<'_>, name: &str) -> Parsed<i32> {
    if name.starts_with(|c: char| c.is_ascii_digit()) {
        return Err(input.error(format_args!("the name {name} starts with a digit; start it with a letter")));
    }
    input.expect('=')?;
    input.integer()
}

fn oneof(input: &mut Scanner<'_>, syntax: Option<Syntax>) -> Parsed<Oneof> {
    let mut oneof = Oneof { name: input.name()?.to_owned(), ..Oneof::default() };
    strict_block(input, |input, word| {
        match word {
            "option" => oneof.options.push(options::statement(input)?),
            "group" => oneof.groups.push(group(input, None, syntax)?),
            _ => {
                let kind = field_type(input, word)?;
                oneof.fields.push(field(input, None, kind)?);
            }
        }
        Ok(())
    })?;
    Ok(oneof)
}

fn group(input: &mut Scanner<'_>, label: Option<Label>, syntax: Option<Syntax>) -> Parsed<Group> {
    let name = input.word()?.to_owned();
    input.expect('=')?;
    let mut group = Group { label, name, number: input.integer()?, fields: Vec::new() };
    strict_block(input, |input, word| {
        let (label, kind) = label_and_type(input, word, syntax)?;
        if is_group(&kind) {
            return Err(input.error("a group cannot contain a group; use a message"));
        }
        group.fields.push(field(input, label, kind)?);
        Ok(())
    })?;
    Ok(group)
}

fn extend(input: &mut Scanner<'_>, syntax: Option<Syntax>) -> Parsed<Extend> {
    let message = input.name()?.to_owned();
    // The stored text keeps only the fields.
    let mut members = Message::default();
    block(input, |input, word| match word {
        "enum" | "extend" | "oneof" | "extensions" => misplaced(input, word, "a field"),
        _ => member(input, word, syntax, &mut members),
    })?;
    Ok(Extend { message, fields: members.fields })
}

fn reserved(input: &mut Scanner<'_>) -> Parsed<Vec<Reserved>> {
    let mut items = Vec::new();
    while items.is_empty() || input.eat(',')? {
        items.push(if input.at_string()? { Reserved::Name(input.string()?) } else { Reserved::Numbers(range(input)?) });
    }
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
    let last = match input.word()? {
        "max" => MAX_NUMBER,
        word => word.parse().map_err(|_| input.error(format_args!("expected max or a decimal, but found {word:?}")))?,
    };
    Ok(Range { first, to: Some(last) })
}

fn enumeration(input: &mut Scanner<'_>) -> Parsed<Enum> {
    let mut item = Enum { name: input.name()?.to_owned(), ..Enum::default() };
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
    let first = input.word()?;
    let stream = first == "stream";
    let message = if stream { input.word()? } else { first }.to_owned();
    input.expect(')')?;
    Ok(Argument { stream, message })
}
