//! A schema in a response.

use std::borrow::Cow;

use serde::Serialize;

use super::{Call, Handled};
use crate::content::Definition;
use crate::outcome::Refusal;
use crate::request::Shape;
use crate::state::Include;
use crate::subject::Subject;
use crate::{Outcome, StoredSchema};

/// Each route leaves out some fields.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct View<'a> {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) subject: Option<&'a Subject>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) version: Option<i32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) id: Option<i32>,
    pub(super) guid: String,
    #[serde(flatten)]
    pub(super) definition: Cow<'a, Definition>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) max_id: Option<i32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) ts: Option<i64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) deleted: Option<bool>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(super) aliases: Vec<&'a Subject>,
}

impl<'a> View<'a> {
    pub(super) fn of(stored: &'a StoredSchema) -> Self {
        Self {
            subject: Some(&stored.subject),
            version: Some(stored.version),
            id: Some(stored.id),
            guid: stored.content.guid.to_string(),
            definition: Cow::Borrowed(&stored.content),
            max_id: None,
            ts: Some(stored.timestamp_ms),
            deleted: Some(stored.deleted),
            aliases: Vec::new(),
        }
    }

    pub(super) fn without_status(self) -> Self {
        Self { ts: None, deleted: None, ..self }
    }

    pub(super) fn respond(self, shape: Shape) -> Handled {
        Ok(match shape {
            Shape::Object => Outcome::json(&self),
            Shape::Text => Outcome::text(self.definition.schema.clone()),
        })
    }
}

impl Call<'_> {
    /// Returns a version as the parameters `format` and `referenceFormat` ask for it.
    pub(super) fn view<'a>(&self, stored: &'a StoredSchema) -> Result<View<'a>, Refusal> {
        let mut view = View::of(stored);
        if let Some(format) = self.query.format() {
            // This format copies the referenced schemas into the text.
            let parsed = if format.eq_ignore_ascii_case("resolved") {
                self.parse(&stored.subject, &stored.content, Include::All)?
            } else {
                self.parse_stored(stored)?
            };
            view.definition.to_mut().schema =
                parsed.schema.format(format).unwrap_or_else(|| parsed.printed().to_owned());
        }
        if self.query.text("referenceFormat") == Some("qualified") && stored.subject.is_qualified() {
            for reference in &mut view.definition.to_mut().references {
                reference.subject = stored.subject.resolve(&reference.subject).to_string();
            }
        }
        Ok(view)
    }
}
