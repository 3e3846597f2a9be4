//! The registry's state, and queries on it.

use std::ops::Bound;
use std::sync::LazyLock;

use bytes::Bytes;
use goatq_schema::SchemaType;
use goatq_schema::framing::{Guid, SchemaId};
use rpds::{RedBlackTreeMapSync as Map, RedBlackTreeSetSync as Set};

use crate::conflicts::Conflict;
use crate::content::{Content, LATEST};
use crate::record::{Key, Record};
use crate::settings::{Config, Mode};
use crate::subject::{DEFAULT_CONTEXT, GLOBAL_CONTEXT, Selection, Subject};

/// One version of a subject.
#[derive(Debug, Clone)]
pub struct StoredSchema {
    pub(crate) subject: Subject,
    pub(crate) version: i32,
    pub(crate) id: i32,
    pub(crate) content: Content,
    pub(crate) deleted: bool,
    pub(crate) timestamp_ms: i64,
}

impl StoredSchema {
    pub fn id(&self) -> i32 {
        self.id
    }

    pub(crate) fn kind(&self) -> SchemaType {
        self.content.schema_type
    }

    pub(crate) fn key(&self) -> Key {
        Key::Schema(self.subject.clone(), self.version)
    }

    pub(crate) fn place(&self) -> Place {
        (self.subject.clone(), self.version)
    }
}

/// A subject and one of its version numbers.
pub(crate) type Place = (Subject, i32);

/// Soft-deleted subjects and versions do not count.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Counts {
    pub subjects: usize,
    pub versions: usize,
}

/// Which versions a query covers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Include {
    Live,
    /// Also those that are soft-deleted.
    All,
}

#[derive(Clone, Default)]
pub(crate) struct Versions {
    pub(crate) all: Map<i32, StoredSchema>,
    pub(crate) live: Map<i32, StoredSchema>,
}

impl Versions {
    pub(crate) fn get(&self, include: Include) -> &Map<i32, StoredSchema> {
        match include {
            Include::Live => &self.live,
            Include::All => &self.all,
        }
    }
}

/// The ids of one context.
#[derive(Clone, Default)]
pub(crate) struct Ids {
    pub(crate) holders: Map<SchemaId, Set<Place>>,
    pub(crate) highest: i32,
}

/// The state after some records of `_schemas`. A clone is a snapshot, and takes constant time.
#[derive(Clone, Default)]
pub struct Registry {
    pub(crate) subjects: Map<Subject, Versions>,
    pub(crate) ids: Map<String, Ids>,
    /// The contexts that have a record. The default context has none.
    pub(crate) contexts: Set<String>,
    /// The versions that refer to each version.
    pub(crate) referrers: Map<Place, Set<Place>>,
    pub(crate) configs: Map<Subject, Config>,
    pub(crate) modes: Map<Subject, Mode>,
    /// Other registries' spellings of a key. Compaction keeps their records until each gets its own tombstone.
    pub(crate) spellings: Map<Bytes, Set<Bytes>>,
    /// By the key of the skipped record.
    pub(crate) conflicts: Map<Bytes, Conflict>,
    pub(crate) counts: Counts,
    /// The memory of the versions and the configs.
    pub(crate) bytes: usize,
}

impl Registry {
    pub fn counts(&self) -> Counts {
        self.counts
    }

    /// Returns whether it has no version, not even a soft-deleted one.
    pub fn is_empty(&self) -> bool {
        self.subjects.is_empty()
    }

    /// Returns the schema with this id or GUID in the context of `subject`, whichever subjects hold it.
    pub fn find(&self, id: SchemaId, subject: &str) -> Option<StoredSchema> {
        let subject = self.unalias(Subject::new(subject));
        self.at(self.places(subject.context(), id)?.first()?).cloned()
    }

    /// Returns whether the schema is a version of the subject, or of its alias's target, that is not deleted.
    pub fn has_version(&self, subject: &str, schema: &StoredSchema) -> bool {
        let subject = self.unalias(Subject::new(subject));
        let mut versions = self.holders_in(&subject, SchemaId::Guid(schema.content.guid));
        versions.any(|stored| !stored.deleted && stored.content == schema.content)
    }

    /// Returns a subject's versions, oldest first.
    pub(crate) fn versions<'a>(
        &'a self,
        subject: &Subject,
        include: Include,
    ) -> impl DoubleEndedIterator<Item = &'a StoredSchema> + use<'a> {
        self.subjects.get(subject).into_iter().flat_map(move |versions| versions.get(include).values())
    }

    pub(crate) fn has_subject(&self, subject: &Subject, include: Include) -> bool {
        self.subjects.get(subject).is_some_and(|versions| !versions.get(include).is_empty())
    }

    /// [`LATEST`] is never a deleted version.
    pub(crate) fn version(&self, subject: &Subject, version: i32, include: Include) -> Option<&StoredSchema> {
        let versions = self.subjects.get(subject)?;
        if version == LATEST { Some(versions.live.last()?.1) } else { versions.get(include).get(&version) }
    }

    pub(crate) fn latest(&self, subject: &Subject) -> Option<&StoredSchema> {
        self.version(subject, LATEST, Include::Live)
    }

    fn at(&self, (subject, version): &Place) -> Option<&StoredSchema> {
        self.subjects.get(subject)?.all.get(version)
    }

    fn places(&self, context: &str, id: SchemaId) -> Option<&Set<Place>> {
        self.ids.get(context)?.holders.get(&id)
    }

    /// Returns the versions that have this id or GUID, in the order of their subjects.
    pub(crate) fn holders<'a>(
        &'a self,
        context: &str,
        id: SchemaId,
    ) -> impl Iterator<Item = &'a StoredSchema> + use<'a> {
        self.places(context, id).into_iter().flatten().filter_map(|place| self.at(place))
    }

    /// Returns the versions of one subject that have this id or GUID, newest first.
    pub(crate) fn holders_in<'a>(
        &'a self,
        subject: &Subject,
        id: SchemaId,
    ) -> impl Iterator<Item = &'a StoredSchema> + use<'a> {
        let range = (subject.clone(), i32::MIN)..=(subject.clone(), i32::MAX);
        let places = self.places(subject.context(), id).map(|places| places.range(range).rev());
        places.into_iter().flatten().filter_map(|place| self.at(place))
    }

    /// Returns a version with this GUID, from `subject` if it has one, or else from its context.
    pub(crate) fn with_guid(&self, subject: &Subject, guid: Guid) -> Option<&StoredSchema> {
        let guid = SchemaId::Guid(guid);
        self.holders_in(subject, guid).next().or_else(|| self.holders(subject.context(), guid).next())
    }

    pub(crate) fn highest_id(&self, context: &str) -> i32 {
        self.ids.get(context).map_or(0, |ids| ids.highest)
    }

    /// Returns the records after which every context continues above `floor`, or none if the registry has had them.
    pub fn skip_ids(&self, floor: i32) -> Vec<Record> {
        if self.highest_id(DEFAULT_CONTEXT) >= floor {
            return Vec::new();
        }
        let others = self.ids.keys().map(|context| &**context).filter(|context| *context != DEFAULT_CONTEXT);
        let behind = others.chain([DEFAULT_CONTEXT]).filter(|context| self.highest_id(context) < floor);
        behind.map(|context| Record::highest_id(context, floor)).collect()
    }

    /// Returns the live versions that refer to a version.
    pub(crate) fn referrers<'a>(&'a self, target: &StoredSchema) -> impl Iterator<Item = &'a StoredSchema> + use<'a> {
        self.all_referrers(target).filter(|referrer| !referrer.deleted)
    }

    /// Includes soft-deleted versions, whose records still need the target to be decoded.
    pub(crate) fn all_referrers<'a>(
        &'a self,
        target: &StoredSchema,
    ) -> impl Iterator<Item = &'a StoredSchema> + use<'a> {
        self.referrers.get(&target.place()).into_iter().flatten().filter_map(|place| self.at(place))
    }

    /// Returns the subjects of the same name in other contexts. A read of an unqualified subject falls back to them.
    pub(crate) fn namesakes<'a>(&'a self, subject: &'a Subject) -> impl Iterator<Item = Subject> {
        let contexts = self.contexts.iter().take_while(|_| !subject.is_qualified());
        contexts.map(|context| Subject::in_context(context, subject.name())).filter(|it| self.subjects.contains_key(it))
    }

    /// Follows one alias.
    pub(crate) fn unalias(&self, subject: Subject) -> Subject {
        match self.configs.get(&subject).and_then(|config| config.alias.as_ref()) {
            Some(alias) if !subject.is_context() => subject.resolve(alias),
            _ => subject,
        }
    }

    pub(crate) fn effective_config(&self, subject: &Subject) -> &Config {
        static DEFAULT: LazyLock<Config> = LazyLock::new(Config::default);
        nearest(&self.configs, subject).unwrap_or(&DEFAULT)
    }

    pub(crate) fn effective_mode(&self, subject: &Subject) -> Mode {
        nearest(&self.modes, subject).copied().unwrap_or_default()
    }
}

/// Returns the setting of a subject, or else of its context, or else of the global context.
fn nearest<'a, T>(settings: &'a Map<Subject, T>, subject: &Subject) -> Option<&'a T> {
    let of_context = |context| settings.get(&Subject::in_context(context, ""));
    settings.get(subject).or_else(|| of_context(subject.context())).or_else(|| of_context(GLOBAL_CONTEXT))
}

/// Returns the selected entries, in the order of their subjects.
pub(crate) fn select<'a, T>(
    map: &'a Map<Subject, T>,
    selection: Selection<'a>,
) -> impl Iterator<Item = (&'a Subject, &'a T)> {
    let start = selection.start();
    map.range::<str, _>((Bound::Included(start), Bound::Unbounded))
        .take_while(move |(subject, _)| subject.as_str().starts_with(start))
        .filter(move |(subject, _)| selection.contains(subject))
}
