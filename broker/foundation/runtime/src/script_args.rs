//! Parses the lines of several crates' test scripts: a directive followed by `name=value` pairs and bare flags.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::str::FromStr;

/// The arguments of a directive.
#[derive(Debug)]
pub struct Args {
    values: BTreeMap<String, String>,
    accessed: RefCell<BTreeSet<String>>,
}

impl Args {
    /// Splits a line into its directive and arguments.
    pub fn parse(line: &str) -> (String, Self) {
        let mut words = line.split_whitespace();
        let directive = words.next().expect("a directive").to_owned();
        let pair = |word: &str| match word.split_once('=') {
            Some((name, value)) => (name.to_owned(), value.to_owned()),
            None => (word.to_owned(), String::new()),
        };
        (directive, Self { values: words.map(pair).collect(), accessed: RefCell::default() })
    }

    fn value(&self, name: &str) -> Option<&str> {
        self.accessed.borrow_mut().insert(name.to_owned());
        self.values.get(name).map(String::as_str)
    }

    /// Parses an argument, if present.
    pub fn get<T: FromStr>(&self, name: &str) -> Option<T> {
        let text = self.value(name)?;
        Some(text.parse().unwrap_or_else(|_| panic!("invalid argument {name}={text}")))
    }

    /// Parses an argument, or returns `default` if it is absent.
    pub fn or<T: FromStr>(&self, name: &str, default: T) -> T {
        self.get(name).unwrap_or(default)
    }

    /// Parses a comma-separated list.
    pub fn list<T: FromStr>(&self, name: &str) -> Vec<T> {
        let items = self.value(name).unwrap_or_default().split(',').filter(|item| !item.is_empty());
        items.map(|item| item.parse().unwrap_or_else(|_| panic!("{name}: invalid item {item}"))).collect()
    }

    /// Returns whether an argument is present, with or without a value.
    pub fn has(&self, name: &str) -> bool {
        self.value(name).is_some()
    }

    /// Returns the arguments that were never read.
    pub fn unused(&self) -> Vec<&str> {
        self.values.keys().map(String::as_str).filter(|name| !self.accessed.borrow().contains(*name)).collect()
    }
}
