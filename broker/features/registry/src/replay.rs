//! How each record changes the state.

use bytes::Bytes;
use goatq_schema::framing::SchemaId;
use rpds::{RedBlackTreeMapSync as Map, RedBlackTreeSetSync as Set};

use crate::conflicts::Conflict;
use crate::record::{IdValue, Key, ModeValue, SchemaValue, VersionValue, decode};
use crate::settings::Config;
use crate::state::{Ids, Include, Place, Versions, select};
use crate::subject::{Selection, Subject};
use crate::{BadRecord, Record, Registry, StoredSchema, json};

/// A version's nodes in all maps, and those of one of its references.
const VERSION_BYTES: usize = 1280;
const REFERENCE_BYTES: usize = 384;
/// A node of a map, with the longest name.
const SETTING_BYTES: usize = 1280;

impl Registry {
    /// Estimates the memory of this state.
    pub fn bytes(&self) -> usize {
        let settings = self.modes.size() + self.contexts.size() + self.ids.size() + self.spellings.size();
        self.bytes + (settings + self.conflicts.size()) * SETTING_BYTES
    }

    /// Returns what a change would add to [`Self::bytes`].
    pub fn growth(&self, records: &[Record]) -> usize {
        let mut next = self.clone();
        for Record { key, value } in records {
            // A record that fails adds nothing.
            let _ = next.apply(key, value.as_deref(), 0, 0);
        }
        next.bytes().saturating_sub(self.bytes())
    }

    /// Replays one record without parsing its schema. It ignores unknown key types.
    ///
    /// After an error the registry goes on without the record, but does not hand out the record's id.
    pub fn apply(&mut self, key: &[u8], value: Option<&[u8]>, offset: i64, timestamp_ms: i64) -> Result<(), BadRecord> {
        let unreadable = |reason| BadRecord::Unreadable { offset, reason };
        let Some(decoded) = Key::decode(key, value.map(|_| offset)).map_err(unreadable)? else { return Ok(()) };
        self.note_spelling(&decoded, key, value.is_some());
        self.conflicts.remove_mut(key);
        match (decoded, value) {
            (key, None) => self.apply_tombstone(key),
            (Key::Schema(subject, version), Some(value)) => {
                let value = self.decode_schema(&subject, value).map_err(unreadable)?;
                self.apply_schema(key, value.into_stored(subject, version, timestamp_ms), offset)?;
            }
            (key, Some(value)) => self.apply_value(key, value).map_err(unreadable)?,
        }
        Ok(())
    }

    fn note_spelling(&mut self, key: &Key, spelling: &[u8], has_value: bool) {
        let canonical = key.encode();
        if canonical == spelling {
            return;
        }
        let spelling = Bytes::copy_from_slice(spelling);
        if has_value {
            link(&mut self.spellings, canonical, spelling);
        } else {
            unlink(&mut self.spellings, &canonical, &spelling);
        }
    }

    fn decode_schema(&mut self, subject: &Subject, value: &[u8]) -> Result<SchemaValue, String> {
        decode(value, "value").inspect_err(|_| {
            if let Ok(IdValue { id }) = decode(value, "value") {
                self.reserve_id(subject.context(), id);
            }
        })
    }

    fn apply_schema(&mut self, key: &[u8], mut stored: StoredSchema, offset: i64) -> Result<(), BadRecord> {
        let first = self.holders(stored.subject.context(), SchemaId::Number(stored.id)).next();
        if let Some(first) = first {
            // Other registries accept a record that differs only beside the text, so their topics may hold one.
            if first.content.schema != stored.content.schema {
                let conflict = Conflict { subject: stored.subject.clone(), version: stored.version, id: stored.id };
                self.conflicts.insert_mut(Bytes::copy_from_slice(key), conflict);
                return Err(BadRecord::IdConflict { offset, id: stored.id, subject: stored.subject.to_string() });
            }
            if first.content == stored.content {
                stored.content = first.content.clone();
            }
        }
        self.insert(stored);
        Ok(())
    }

    fn apply_value(&mut self, key: Key, value: &[u8]) -> Result<(), String> {
        match key {
            Key::Config(scope) => {
                let config = decode::<Config>(value, "value")?.without_empty_names();
                self.remove_config(&scope);
                self.bytes += config_bytes(&config);
                self.configs.insert_mut(scope, config);
            }
            Key::Mode(scope) => self.modes.insert_mut(scope, decode::<ModeValue>(value, "value")?.mode),
            Key::Context(context) => self.contexts.insert_mut(context),
            Key::HighestId(context) => self.reserve_id(&context, decode::<IdValue>(value, "value")?.id),
            Key::DeleteSubject(subject) => {
                let last = decode::<VersionValue>(value, "value")?.version.unwrap_or(i32::MAX);
                let before = self.clone();
                for stored in before.versions(&subject, Include::Live).take_while(|stored| stored.version <= last) {
                    self.insert(StoredSchema { deleted: true, ..stored.clone() });
                }
            }
            Key::ClearSubject(scope) => {
                let before = self.subjects.clone();
                let versions =
                    select(&before, Selection::under(&scope)).flat_map(|(_, versions)| versions.all.values());
                versions.filter(|stored| stored.deleted).for_each(|stored| self.remove(&stored.place()));
            }
            Key::Schema(..) => {}
        }
        Ok(())
    }

    fn apply_tombstone(&mut self, key: Key) {
        match key {
            Key::Schema(subject, version) => self.remove(&(subject, version)),
            Key::Config(scope) => self.remove_config(&scope),
            Key::Mode(scope) => _ = self.modes.remove_mut(&scope),
            Key::Context(context) => _ = self.contexts.remove_mut(&context),
            Key::DeleteSubject(_) | Key::ClearSubject(_) | Key::HighestId(_) => {}
        }
    }

    fn remove_config(&mut self, scope: &Subject) {
        self.bytes = self.bytes.saturating_sub(self.configs.get(scope).map_or(0, config_bytes));
        self.configs.remove_mut(scope);
    }

    /// Returns the memory of a version that is not in the state. Versions with one id share their content.
    fn version_bytes(&self, stored: &StoredSchema) -> usize {
        let is_shared = self.holders(stored.subject.context(), SchemaId::Number(stored.id)).next().is_some();
        let content = if is_shared { 0 } else { stored.content.memory };
        VERSION_BYTES + stored.subject.as_str().len() + stored.content.references.len() * REFERENCE_BYTES + content
    }

    fn reserve_id(&mut self, context: &str, id: i32) {
        match self.ids.get_mut(context) {
            Some(ids) => ids.highest = ids.highest.max(id),
            None => self.ids.insert_mut(context.to_owned(), Ids { highest: id.max(0), ..Ids::default() }),
        }
    }

    fn insert(&mut self, stored: StoredSchema) {
        let place = stored.place();
        self.remove(&place);
        self.bytes += self.version_bytes(&stored);
        self.reserve_id(stored.subject.context(), stored.id);
        if let Some(ids) = self.ids.get_mut(stored.subject.context()) {
            for id in ids_of(&stored) {
                link(&mut ids.holders, id, place.clone());
            }
        }
        if !self.subjects.contains_key(&stored.subject) {
            self.subjects.insert_mut(stored.subject.clone(), Versions::default());
        }
        let Some(versions) = self.subjects.get_mut(&stored.subject) else { return };
        if !stored.deleted {
            self.counts.subjects += usize::from(versions.live.is_empty());
            self.counts.versions += 1;
            versions.live.insert_mut(stored.version, stored.clone());
        }
        for target in targets_of(&stored) {
            link(&mut self.referrers, target, place.clone());
        }
        versions.all.insert_mut(stored.version, stored);
    }

    fn remove(&mut self, place: &Place) {
        let (subject, version) = place;
        let Some(versions) = self.subjects.get_mut(subject) else { return };
        let Some(stored) = versions.all.get(version).cloned() else { return };
        versions.all.remove_mut(version);
        if versions.live.remove_mut(version) {
            self.counts.subjects -= usize::from(versions.live.is_empty());
            self.counts.versions -= 1;
        }
        for target in targets_of(&stored) {
            unlink(&mut self.referrers, &target, place);
        }
        if versions.all.is_empty() {
            self.subjects.remove_mut(subject);
        }
        if let Some(ids) = self.ids.get_mut(subject.context()) {
            for id in ids_of(&stored) {
                unlink(&mut ids.holders, &id, place);
            }
        }
        self.bytes = self.bytes.saturating_sub(self.version_bytes(&stored));
    }
}

fn config_bytes(config: &Config) -> usize {
    SETTING_BYTES + goatq_schema::memory::json_bytes(json::encode(config).as_bytes())
}

fn ids_of(stored: &StoredSchema) -> [SchemaId; 2] {
    [SchemaId::Number(stored.id), SchemaId::Guid(stored.content.guid)]
}

fn targets_of(stored: &StoredSchema) -> impl Iterator<Item = Place> {
    stored.content.references.iter().map(|reference| (stored.subject.resolve(&reference.subject), reference.version))
}

fn link<K: Ord + Clone, V: Ord>(index: &mut Map<K, Set<V>>, key: K, value: V) {
    match index.get_mut(&key) {
        Some(values) => values.insert_mut(value),
        None => index.insert_mut(key, Set::new_sync().insert(value)),
    }
}

fn unlink<K: Ord + Clone, V: Ord>(index: &mut Map<K, Set<V>>, key: &K, value: &V) {
    if let Some(values) = index.get_mut(key)
        && values.remove_mut(value)
        && values.is_empty()
    {
        index.remove_mut(key);
    }
}
