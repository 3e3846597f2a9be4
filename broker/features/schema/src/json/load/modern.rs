//! Groups the keywords of drafts 2019-09 and 2020-12.
//!
//! Confluent's result depends on the order of the keywords: a list of types takes only the keywords of its kinds that
//! come before any keyword of another sort. The order is that of a Java hash map, with properties last.

use super::{Loaded, Loader, all_of, declared_types, enum_shape, keywords, normalized, type_shape};
use crate::json::model::{Combined, Combiner, Kind, Node, Shape, Typed};
use crate::json::place::{Draft, Place};

#[derive(Default)]
struct Parts {
    /// The members of a list of types.
    listed: Vec<Typed>,
    /// At most one for each kind.
    typed: Vec<Typed>,
    others: Vec<Shape>,
    /// Whether an assertion without a shape, such as `format`, has come.
    interrupted: bool,
}

impl Parts {
    fn holds_only_types(&self) -> bool {
        self.others.is_empty() && !self.interrupted
    }

    /// Returns the part that takes the next keyword of a kind.
    fn part_for(&mut self, kind: Kind) -> &mut Typed {
        let position = |types: &[Typed]| types.iter().position(|typed| typed.kind == kind);
        if let Some(index) = position(&self.listed).filter(|_| self.holds_only_types() && self.typed.is_empty()) {
            return &mut self.listed[index];
        }
        let index = position(&self.typed).unwrap_or_else(|| {
            self.typed.push(Typed { kind, ..Typed::default() });
            self.typed.len() - 1
        });
        &mut self.typed[index]
    }

    fn declare(&mut self, value: &Place<'_>) -> Loaded<()> {
        let mut types = declared_types(value)?;
        if value.value.as_array().is_none() {
            for Typed { kind, integer, .. } in types {
                let part = self.part_for(kind);
                (part.declared, part.integer) = (true, integer);
            }
            return Ok(());
        }
        if self.holds_only_types()
            && let [earlier] = self.typed.as_slice()
            && let Some(member) = types.iter_mut().find(|member| member.kind == earlier.kind)
        {
            *member = Typed { declared: true, integer: member.integer, ..self.typed.remove(0) };
        }
        self.listed = types;
        Ok(())
    }
}

impl<'a> Loader<'a> {
    pub(super) fn modern_shape(&mut self, schema: &Place<'a>) -> Loaded<Shape> {
        let mut parts = Parts::default();
        for (keyword, value) in in_confluents_order(schema)? {
            match (keyword, keywords::kind_of(keyword, Draft::Modern)) {
                ("type", _) => parts.declare(&value)?,
                ("format", _) => {
                    value.string()?;
                    parts.interrupted = true;
                }
                ("readOnly" | "writeOnly", _) => parts.interrupted |= value.boolean()?,
                ("properties" | "patternProperties", _) if value.members()?.is_empty() => {}
                (_, Some(kind)) => self.constrain(parts.part_for(kind), schema, keyword, &value)?,
                (_, None) => parts.others.extend(self.untyped_part(schema, keyword, &value)?),
            }
        }
        let list = schema.get("type").filter(|value| value.value.as_array().is_some());
        let list = list.map(|value| type_shape(&value, parts.listed));
        Ok(all_of(list.into_iter().chain(parts.typed.into_iter().map(Shape::from)).chain(parts.others).collect()))
    }

    fn untyped_part(&mut self, schema: &Place<'a>, keyword: &str, value: &Place<'a>) -> Loaded<Option<Shape>> {
        if let Some(combiner) = Combiner::ALL.into_iter().find(|combiner| combiner.keyword() == keyword) {
            let members = self.nodes(value)?.into_iter().flat_map(parts_of).collect();
            return Ok(Some(Shape::Combined(Combined::new(combiner, members, false))));
        }
        Ok(match keyword {
            "$ref" | "$dynamicRef" => Some(Shape::Ref(self.resolver.resolve(value)?)),
            "enum" => Some(enum_shape(value)?),
            "const" => Some(Shape::Const(normalized(value.value))),
            "not" => Some(Shape::Not(Box::new(self.node(value)?))),
            "if" => {
                self.check_subschemas(schema, &["if", "then", "else"])?;
                Some(Shape::Conditional)
            }
            "unevaluatedItems" | "unevaluatedProperties" => {
                self.node(value)?;
                None
            }
            "$defs" => {
                self.named_nodes(value)?;
                None
            }
            _ => None,
        })
    }
}

/// Confluent counts each part of a member as a member, even of `anyOf` and `oneOf`.
fn parts_of(member: Node) -> Vec<Node> {
    match member.shape {
        Shape::Combined(Combined { combiner: Combiner::All, implicit: true, members, .. }) => members,
        _ => vec![member],
    }
}

fn in_confluents_order<'a>(schema: &Place<'a>) -> Loaded<Vec<(&'a str, Place<'a>)>> {
    let mut members = schema.members()?;
    // Only the schema itself passes through a hash map. Its references keep their order.
    if schema.reference.is_empty() {
        let buckets = (members.len() * 4).div_ceil(3).next_power_of_two().max(16);
        members.sort_by_cached_key(|(keyword, _)| java_hash(keyword) as usize % buckets);
    }
    members.sort_by_key(|(keyword, _)| matches!(*keyword, "properties" | "patternProperties"));
    Ok(members)
}

/// Returns the hash by which Java's `HashMap` places a string.
fn java_hash(key: &str) -> u32 {
    let hash = key.encode_utf16().fold(0_u32, |hash, unit| hash.wrapping_mul(31).wrapping_add(unit.into()));
    hash ^ (hash >> 16)
}
