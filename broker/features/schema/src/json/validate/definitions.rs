//! Numbers the definitions of a bundle.
//!
//! A `$dynamicRef` selects the outermost resource with its anchor on the way to it. A schema therefore gets one
//! definition for each [`Scope`] in which it is reached, and the bundle needs only static references.

use std::collections::BTreeMap;
use std::rc::Rc;

use crate::document::Document;
use crate::json::place::Place;
use crate::json::resolve::Resolver;
use crate::{InvalidSchema, memory};

/// Bounds the anchors of all scopes and the values of repeated definitions. Scopes can multiply exponentially.
const MAX_COPIES: usize = 200_000;
const COPY_BYTES: usize = 160;

/// A choice of schemas for dynamic anchors. The default has none.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Scope(usize);

type Anchors<'a> = BTreeMap<&'a str, Place<'a>>;

#[derive(Default)]
pub(super) struct Definitions<'a> {
    /// By base URI. It leaves out names that only one resource has, because no scope changes their meaning.
    resources: BTreeMap<Rc<str>, Anchors<'a>>,
    scopes: Vec<Anchors<'a>>,
    entered: BTreeMap<(Scope, Rc<str>), Scope>,
    targets: Vec<(Place<'a>, Scope)>,
    numbers: BTreeMap<*const Document, BTreeMap<Scope, usize>>,
    copies: usize,
}

impl<'a> Definitions<'a> {
    pub(super) fn new(resolver: &Resolver<'a>) -> Self {
        let mut counts: BTreeMap<&str, usize> = BTreeMap::new();
        for (name, _) in resolver.dynamic_anchors() {
            *counts.entry(name).or_default() += 1;
        }
        let mut definitions = Self { scopes: vec![Anchors::new()], ..Self::default() };
        for (name, place) in resolver.dynamic_anchors().filter(|(name, _)| counts[name] > 1) {
            definitions.resources.entry(place.base.clone()).or_default().insert(name, place.clone());
        }
        definitions
    }

    pub(super) fn get(&self, number: usize) -> Option<(Place<'a>, Scope)> {
        self.targets.get(number).cloned()
    }

    pub(super) fn anchor(&self, scope: Scope, name: &str) -> Option<Place<'a>> {
        self.scopes[scope.0].get(name).cloned()
    }

    pub(super) fn number(&mut self, outer: Scope, schema: &Place<'a>) -> Result<usize, InvalidSchema> {
        let scope = self.enter(outer, schema)?;
        let numbers = self.numbers.entry(schema.value).or_default();
        let number = *numbers.entry(scope).or_insert(self.targets.len());
        if number == self.targets.len() {
            if numbers.len() > 1 {
                self.count_copies(schema.value.weight())?;
            }
            self.targets.push((schema.clone(), scope));
        }
        Ok(number)
    }

    /// Returns the scope within a schema.
    pub(super) fn enter(&mut self, outer: Scope, schema: &Place<'a>) -> Result<Scope, InvalidSchema> {
        let Some(own) = self.resources.get(&schema.base) else { return Ok(outer) };
        let key = (outer, schema.base.clone());
        if let Some(&known) = self.entered.get(&key) {
            return Ok(known);
        }
        let mut anchors = own.clone();
        anchors.extend(self.scopes[outer.0].clone());
        self.count_copies(anchors.len())?;
        let mut inner = outer;
        if anchors.len() > self.scopes[outer.0].len() {
            inner = Scope(self.scopes.len());
            self.scopes.push(anchors);
        }
        self.entered.insert(key, inner);
        Ok(inner)
    }

    fn count_copies(&mut self, count: usize) -> Result<(), InvalidSchema> {
        self.copies += count;
        if self.copies > MAX_COPIES {
            let reason = format!("its dynamic references expand to more than the limit of {MAX_COPIES} values");
            return Err(InvalidSchema(format!("{reason}; use fewer dynamic anchors")));
        }
        Ok(memory::reserve(count * COPY_BYTES)?)
    }
}
