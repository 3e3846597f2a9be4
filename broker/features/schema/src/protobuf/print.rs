//! Prints a file byte for byte as Confluent's registry does, down to the spaces on blank lines of nested messages.

use super::syntax::{
    Argument, Enum, Extend, Extensions, Field, File, Group, Label, MAX_NUMBER, Message, Method, Oneof, Range, Reserved,
    Service, Setting, Syntax, Value, Visibility, label_name,
};
use crate::limits::MAX_PRINTED_PROTOBUF_BYTES;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Style {
    Plain,
    /// For a tree from [`super::normalize`]. Omits `proto2`, and oneofs and `extend` blocks that have no fields.
    Normalized,
    /// Omits extensions, and custom options other than Confluent's.
    WithoutExtensions,
}

/// Returns the text. It ends early once it exceeds [`MAX_PRINTED_PROTOBUF_BYTES`], which makes the schema invalid.
pub(super) fn file(file: &File, style: Style) -> String {
    let mut printer = Printer {
        text: String::new(),
        depth: 0,
        style,
        is_edition: file.edition() > 0,
        shows_all_groups: file.reuses_a_group(),
    };
    printer.file(file);
    printer.text
}

struct Printer {
    text: String,
    depth: usize,
    style: Style,
    is_edition: bool,
    shows_all_groups: bool,
}

impl Printer {
    fn write(&mut self, text: &str) {
        for line in text.split_inclusive('\n') {
            if self.text.len() > MAX_PRINTED_PROTOBUF_BYTES {
                return;
            }
            if self.text.ends_with('\n') {
                self.text.extend(std::iter::repeat_n("  ", self.depth));
            }
            self.text.push_str(line);
        }
    }

    fn indented<T>(&mut self, items: &[T], mut print: impl FnMut(&mut Self, &T)) {
        self.depth += 1;
        items.iter().for_each(|item| print(self, item));
        self.depth -= 1;
    }

    /// A line break precedes each kind of statement. The first one in a block ends the line of the opening brace.
    fn break_if(&mut self, has_statements: bool) {
        if has_statements {
            self.write("\n");
        }
    }

    fn section<T>(&mut self, items: &[T], print: impl FnMut(&mut Self, &T)) {
        self.break_if(!items.is_empty());
        self.indented(items, print);
    }

    fn top_section<T>(&mut self, items: &[T], mut print: impl FnMut(&mut Self, &T)) {
        self.break_if(!items.is_empty());
        items.iter().for_each(|item| print(self, item));
    }

    fn file(&mut self, file: &File) {
        match file.syntax {
            None => {}
            Some(Syntax::Proto2) if self.style == Style::Normalized => {}
            Some(Syntax::Edition(year)) => self.write(&format!("edition = \"{year}\";\n")),
            Some(syntax) => self.write(&format!("syntax = \"{}\";\n", syntax.name())),
        }
        if !file.package.is_empty() {
            self.write(&format!("package {};\n", file.package));
        }
        let imports = file.imports.iter().map(|path| format!("import \"{path}\";\n"));
        let public = file.public_imports.iter().map(|path| format!("import public \"{path}\";\n"));
        let for_options = file.option_imports.iter().map(|path| format!("import option \"{path}\";\n"));
        self.top_section(&imports.chain(public).chain(for_options).collect::<Vec<_>>(), |out, line| out.write(line));
        self.top_section(&self.shown(&file.options), |out, option| out.option_statement(option));
        self.break_if(!file.messages.is_empty() || !file.enums.is_empty());
        file.messages.iter().for_each(|message| self.message(message));
        file.enums.iter().for_each(|item| self.enumeration(item));
        if self.style != Style::WithoutExtensions {
            self.top_section(&file.extends, Self::extend);
        }
        self.top_section(&file.services, Self::service);
    }

    fn visibility(&mut self, visibility: Option<Visibility>) {
        match visibility {
            Some(Visibility::Export) => self.write("export "),
            Some(Visibility::Local) => self.write("local "),
            None => {}
        }
    }

    fn message(&mut self, message: &Message) {
        self.visibility(message.visibility);
        self.write(&format!("message {}", message.name));
        self.body(message);
    }

    fn body(&mut self, message: &Message) {
        self.write(" {");
        self.section(&message.reserved, |out, items| out.reserved(items));
        self.option_section(&message.options);
        self.section(&message.fields, Self::field);
        self.section(&message.oneofs, Self::oneof);
        self.section(&message.groups, Self::group);
        if self.style != Style::WithoutExtensions {
            self.section(&message.extensions, Self::extensions);
            self.section(&message.extends, Self::extend);
        }
        self.break_if(!message.messages.is_empty() || !message.enums.is_empty());
        self.indented(&message.messages, Self::message);
        self.indented(&message.enums, Self::enumeration);
        self.write("}\n");
    }

    fn label(&mut self, label: Option<Label>) {
        if let Some(label) = label {
            self.write(label_name(label));
            self.write(" ");
        }
    }

    fn field(&mut self, field: &Field) {
        self.label(field.label);
        self.write(&format!("{} {} = {}", field.kind, field.name, field.number));
        self.end_statement(&field.bracketed());
    }

    fn oneof(&mut self, oneof: &Oneof) {
        if self.style == Style::Normalized && oneof.fields.is_empty() && !self.shows_all_groups {
            return;
        }
        self.write(&format!("oneof {} {{", oneof.name));
        self.option_section(&oneof.options);
        self.section(&oneof.fields, Self::field);
        self.section(&oneof.groups, Self::group);
        self.write("}\n");
    }

    fn group(&mut self, group: &Group) {
        self.label(group.field.label);
        self.write(&format!("group {} = {}", group.body.name, group.field.number));
        self.bracketed(&group.field.bracketed());
        self.body(&group.body);
    }

    fn reserved(&mut self, items: &[Reserved]) {
        let quote = if self.is_edition { "" } else { "\"" };
        let text = |item: &Reserved| match item {
            Reserved::Numbers(numbers) => range(numbers),
            Reserved::Name(name) => format!("{quote}{name}{quote}"),
        };
        self.write(&format!("reserved {};\n", items.iter().map(text).collect::<Vec<_>>().join(", ")));
    }

    fn extensions(&mut self, extensions: &Extensions) {
        self.write(&format!("extensions {}", extensions.ranges.iter().map(range).collect::<Vec<_>>().join(", ")));
        self.end_statement(&extensions.options);
    }

    fn extend(&mut self, extend: &Extend) {
        let groups = if self.shows_all_groups { &extend.groups[..] } else { &[] };
        if self.style == Style::Normalized && extend.fields.is_empty() && groups.is_empty() {
            return;
        }
        self.write(&format!("extend {} {{", extend.message));
        self.section(&extend.fields, Self::field);
        self.section(groups, Self::group);
        self.write("}\n");
    }

    fn enumeration(&mut self, item: &Enum) {
        self.visibility(item.visibility);
        self.write(&format!("enum {} {{", item.name));
        self.break_if(!item.reserved.is_empty() || !item.options.is_empty() || !item.constants.is_empty());
        self.indented(&item.reserved, |out, items| out.reserved(items));
        self.indented(&self.shown(&item.options), |out, option| out.option_statement(option));
        self.indented(&item.constants, |out, constant| {
            out.write(&format!("{} = {}", constant.name, constant.number));
            out.end_statement(&constant.options);
        });
        self.write("}\n");
    }

    fn service(&mut self, service: &Service) {
        self.write(&format!("service {} {{", service.name));
        self.option_section(&service.options);
        self.section(&service.methods, Self::method);
        self.write("}\n");
    }

    fn method(&mut self, method: &Method) {
        let text =
            |argument: &Argument| format!("{}{}", if argument.stream { "stream " } else { "" }, argument.message);
        self.write(&format!("rpc {} ({}) returns ({})", method.name, text(&method.request), text(&method.response)));
        if !self.shown(&method.options).is_empty() {
            self.write(" {");
            self.option_section(&method.options);
            self.write("}");
        }
        self.write(";\n");
    }

    fn shown<'a>(&self, options: &'a [Setting]) -> Vec<&'a Setting> {
        let is_foreign = |option: &Setting| option.name.custom && !option.name.text.starts_with("confluent.");
        options.iter().filter(|option| self.style != Style::WithoutExtensions || !is_foreign(option)).collect()
    }

    fn option_section(&mut self, options: &[Setting]) {
        self.section(&self.shown(options), |out, option| out.option_statement(option));
    }

    fn option_statement(&mut self, option: &Setting) {
        self.write("option ");
        self.option(option);
        self.write(";\n");
    }

    fn end_statement(&mut self, options: &[Setting]) {
        self.bracketed(options);
        self.write(";\n");
    }

    fn bracketed(&mut self, options: &[Setting]) {
        let options = self.shown(options);
        if !options.is_empty() {
            self.write(" ");
            self.short_list(&options, |out, option| out.option(option));
        }
    }

    fn option(&mut self, option: &Setting) {
        let parts = std::iter::once(&option.name).chain(&option.path);
        let parts = parts.map(|part| if part.custom { format!("({})", part.text) } else { part.text.clone() });
        self.write(&parts.collect::<Vec<_>>().join("."));
        self.write(" = ");
        match &option.value {
            Value::List(items) => self.short_list(items, Self::value),
            value => self.value(value),
        }
    }

    fn value(&mut self, value: &Value) {
        match value {
            Value::Text(text) => self.write(&quoted(text)),
            Value::Word(text) | Value::Number(text) => self.write(text),
            Value::List(items) => self.list(["[\n", "]"], items, Self::value),
            Value::Map(entries) => self.list(["{\n", "}"], entries, |out, (key, value)| {
                out.write(key);
                out.write(": ");
                out.value(value);
            }),
        }
    }

    /// Prints a list that stays on the line if it has one item.
    fn short_list<T>(&mut self, items: &[T], mut print: impl FnMut(&mut Self, &T)) {
        if let [item] = items {
            self.write("[");
            print(self, item);
            self.write("]");
        } else {
            self.list(["[\n", "]"], items, print);
        }
    }

    fn list<T>(&mut self, [open, close]: [&str; 2], items: &[T], mut print: impl FnMut(&mut Self, &T)) {
        self.write(open);
        let mut left = items.len();
        self.indented(items, |out, item| {
            print(out, item);
            left -= 1;
            out.write(if left == 0 { "\n" } else { ",\n" });
        });
        self.write(close);
    }
}

fn range(range: &Range) -> String {
    match range.to {
        None => range.first.to_string(),
        Some(MAX_NUMBER..) => format!("{} to max", range.first),
        Some(last) => format!("{} to {last}", range.first),
    }
}

fn quoted(text: &str) -> String {
    let mut quoted = String::from('"');
    for character in text.chars() {
        match character {
            '\x07' => quoted.push_str("\\a"),
            '\x08' => quoted.push_str("\\b"),
            '\x0b' => quoted.push_str("\\v"),
            '\x0c' => quoted.push_str("\\f"),
            '\n' | '\r' | '\t' | '\\' | '\'' | '"' => quoted.extend(character.escape_default()),
            other => quoted.push(other),
        }
    }
    quoted + "\""
}
