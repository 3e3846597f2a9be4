//! A request's query parameters. Unknown ones are ignored.

use super::decode;
use crate::outcome::{Code, Refusal};
use crate::state::Include;

#[derive(Debug, Clone)]
pub(crate) struct Query(Vec<(String, String)>);

impl Query {
    pub(super) fn parse(query: &str) -> Result<Self, Refusal> {
        let mut parameters = Vec::new();
        for parameter in query.replace('+', " ").split('&').filter(|parameter| !parameter.is_empty()) {
            let (name, value) = parameter.split_once('=').unwrap_or((parameter, ""));
            parameters.push((decode(name)?, decode(value)?));
        }
        Ok(Self(parameters))
    }

    pub(crate) fn all(&self, name: &'static str) -> impl Iterator<Item = &str> {
        self.0.iter().filter(move |parameter| parameter.0 == name).map(|(_, value)| value.as_str())
    }

    pub(crate) fn text(&self, name: &'static str) -> Option<&str> {
        self.all(name).next()
    }

    pub(crate) fn flag(&self, name: &'static str) -> bool {
        self.text(name).is_some_and(|value| value.eq_ignore_ascii_case("true"))
    }

    pub(crate) fn format(&self) -> Option<&str> {
        self.text("format").filter(|format| !format.trim().is_empty())
    }

    pub(crate) fn include(&self) -> Include {
        if self.flag("deleted") { Include::All } else { Include::Live }
    }

    /// Returns the items that `offset` and `limit` select, and at most `max_items`.
    pub(crate) fn page<T>(&self, items: impl IntoIterator<Item = T>, max_items: usize) -> Result<Vec<T>, Refusal> {
        let offset = usize::try_from(self.number("offset")?)
            .map_err(|_| Refusal::new(Code::BadRequest, "The offset is negative; use 0 or more"))?;
        let limit = usize::try_from(self.number("limit")?).ok().filter(|limit| (1..max_items).contains(limit));
        Ok(items.into_iter().skip(offset).take(limit.unwrap_or(max_items)).collect())
    }

    fn number(&self, name: &'static str) -> Result<i32, Refusal> {
        let text = self.text(name).filter(|text| !text.is_empty()).unwrap_or("0");
        text.parse().map_err(|_| Refusal::new(Code::NoRoute, format!("HTTP 404 Not Found: the {name} is no number")))
    }
}
