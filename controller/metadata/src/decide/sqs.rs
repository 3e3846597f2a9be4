//! What the SQS API keeps in the metadata. The values are annotations that only brokers interpret.

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::subjects::{ACCESS_KEYS, COPIED_KEYS, MOVE_TASKS, RECEIPT_KEY, Row};
use super::{Command, Context, Decision};
use crate::image::MetadataImage;
use crate::record::annotation;

/// The most keys of one subject.
pub(crate) const MAX_KEYS: usize = 10_000;

/// A kind of value.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum SqsSubject {
    /// Access keys, by their ids.
    AccessKeys,
    /// The secret that signs receipt handles.
    ReceiptKey,
    /// The latest move tasks, by the id of their source's topic.
    MoveTasks,
    /// The id of the mirror that has copied each access key.
    CopiedKeys,
}

impl SqsSubject {
    fn row(self) -> Row {
        match self {
            Self::AccessKeys => ACCESS_KEYS.row,
            Self::ReceiptKey => RECEIPT_KEY.row,
            Self::MoveTasks => MOVE_TASKS.row,
            Self::CopiedKeys => COPIED_KEYS.row,
        }
    }

    /// Returns one value.
    pub fn get<'a>(self, image: &'a MetadataImage, key: &str) -> Option<&'a str> {
        image.annotations().get(self.row().name, key)
    }

    /// Iterates over the keys and values.
    pub fn all(self, image: &MetadataImage) -> impl Iterator<Item = (&str, &str)> {
        image.annotations().of(self.row().name)
    }

    /// Returns `SUBJECT/KEY` for each value that is not the JSON of a `T`.
    pub fn unreadable<T: DeserializeOwned>(self, image: &MetadataImage) -> Vec<String> {
        image.annotations().unreadable::<T>(self.row().name)
    }
}

/// Why a value stays as it is.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error, Serialize, Deserialize)]
pub enum SwapError {
    /// The stored value is not the expected one.
    #[error("Another request has changed it meanwhile; try again.")]
    Changed,
    /// The subject has [`MAX_KEYS`] keys.
    #[error("The cluster holds {MAX_KEYS} of these, which is the limit.")]
    Full,
}

/// Replaces a value if it is the expected one. It has no `Debug`, because values hold secrets.
#[derive(Clone, Serialize, Deserialize)]
pub struct SwapSqsValue {
    /// The kind of value.
    pub subject: SqsSubject,
    /// Its key.
    pub key: String,
    /// `None` expects no value.
    pub expected: Option<String>,
    /// `None` removes the value.
    pub value: Option<String>,
}

impl Command for SwapSqsValue {
    type Response = Result<(), SwapError>;

    fn decide(self, cx: &mut Context<'_>) -> Decision<Self::Response> {
        let image = cx.image;
        let subject = self.subject;
        if subject.get(image, &self.key) != self.expected.as_deref() {
            return Decision::unchanged(Err(SwapError::Changed));
        }
        let mut records = match subject {
            SqsSubject::MoveTasks => MOVE_TASKS.remove_if(image, |id| image.topics.any_by_id(&id).is_none()),
            _ => Vec::new(),
        };
        if self.expected.is_none() && subject.all(image).count() - records.len() >= MAX_KEYS {
            return Decision::unchanged(Err(SwapError::Full));
        }
        records.push(annotation(subject.row().name, &self.key, self.value.as_deref()));
        Decision { records, response: Ok(()) }
    }
}
