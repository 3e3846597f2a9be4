//! Groups the keywords of drafts 4, 6 and 7. Each declared type takes all keywords of its kind.

use std::collections::BTreeSet;

use super::{Loaded, Loader, all_of, declared_types, enum_shape, keywords, normalized, type_shape};
use crate::json::model::{Combined, Combiner, Kind, Shape, Typed};
use crate::json::place::{Draft, Place};

const CONDITIONAL: [&str; 3] = ["if", "then", "else"];

impl<'a> Loader<'a> {
    pub(super) fn classic_shape(&mut self, schema: &Place<'a>) -> Loaded<Shape> {
        // These drafts ignore the keywords beside a `$ref`.
        if let Some(reference) = schema.get("$ref") {
            return self.resolver.resolve(&reference).map(Shape::Ref);
        }
        let draft = self.draft(schema);
        let mut parts = self.classic_types(schema)?;
        if let Some(values) = schema.get("enum") {
            parts.push(enum_shape(&values)?);
        }
        if let Some(value) = schema.value.get("const").filter(|_| draft >= Draft::V6) {
            parts.push(Shape::Const(normalized(value)));
        }
        for combiner in Combiner::ALL {
            if let Some(members) = schema.get(combiner.keyword()) {
                parts.push(Shape::Combined(Combined::new(combiner, self.nodes(&members)?, false)));
            }
        }
        if let Some(negated) = schema.get("not") {
            parts.push(Shape::Not(Box::new(self.node(&negated)?)));
        }
        if draft >= Draft::V7 && CONDITIONAL.iter().any(|keyword| schema.value.get(keyword).is_some()) {
            self.check_subschemas(schema, &CONDITIONAL)?;
            parts.push(Shape::Conditional);
        }
        Ok(all_of(parts))
    }

    /// Returns a part for `type`, and one for each other kind that has keywords.
    fn classic_types(&mut self, schema: &Place<'a>) -> Loaded<Vec<Shape>> {
        let declaration = schema.get("type");
        let mut declared = declaration.as_ref().map(declared_types).transpose()?.unwrap_or_default();
        // A repeated type would load its subschemas again, at each level of nesting.
        let mut seen = BTreeSet::new();
        declared.retain(|typed| seen.insert((typed.kind, typed.integer)));
        let mut implied: Vec<Typed> = Vec::new();
        for (keyword, value) in schema.members()? {
            let Some(kind) = keywords::kind_of(keyword, self.draft(schema)) else { continue };
            if !has_kind(&declared, kind) && !has_kind(&implied, kind) {
                implied.push(Typed { kind, ..Typed::default() });
            }
            for typed in declared.iter_mut().chain(&mut implied).filter(|typed| typed.kind == kind) {
                self.constrain(typed, schema, keyword, &value)?;
            }
        }
        implied.sort_by_key(|typed| typed.kind);
        let declared = declaration.map(|declaration| type_shape(&declaration, declared));
        Ok(declared.into_iter().chain(implied.into_iter().map(Shape::from)).collect())
    }
}

fn has_kind(types: &[Typed], kind: Kind) -> bool {
    types.iter().any(|typed| typed.kind == kind)
}
