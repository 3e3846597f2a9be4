//! Changing finalized feature levels.

use std::collections::BTreeSet;

use bytestring::ByteString;
use serde::{Deserialize, Serialize};

use super::{Command, Context, Decision};
use crate::format::Gate;
use crate::{
    feature::{FeatureRange, KRAFT_VERSION, METADATA_VERSION, STREAMS_VERSION},
    format::{BASE_FORMAT_LEVEL, FORMAT_FEATURE},
    record::{FeatureLevelRecord, FormatLevelRecord, MetadataRecord},
};

/// Updates feature levels atomically.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct UpdateFeatures {
    /// The changes.
    pub updates: Vec<FeatureUpdate>,
    /// Validate without applying.
    pub validate_only: bool,
}

/// Kafka's upgrade type: the direction in which a level may change.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum UpgradeType {
    /// An unrecognized id.
    Unknown,
    /// Upgrade only.
    Upgrade,
    /// Downgrade only if no metadata is lost.
    SafeDowngrade,
    /// Downgrade even if metadata is lost.
    UnsafeDowngrade,
}

impl UpgradeType {
    /// Converts from Kafka's numeric id.
    pub fn from_id(id: i8) -> Self {
        match id {
            1 => UpgradeType::Upgrade,
            2 => UpgradeType::SafeDowngrade,
            3 => UpgradeType::UnsafeDowngrade,
            _ => UpgradeType::Unknown,
        }
    }
}

/// An update of one feature level.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FeatureUpdate {
    /// The feature.
    pub name: ByteString,
    /// The new level; 0 disables the feature.
    pub level: i16,
    /// The permitted direction.
    pub upgrade_type: UpgradeType,
}

/// Why the update was rejected. Kafka returns `INVALID_UPDATE_VERSION` for every reason.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error, Serialize, Deserialize)]
#[error("Feature {feature} cannot be set to level {level}. {reason}")]
pub struct UpdateFeaturesError {
    /// The feature whose update was refused.
    pub feature: ByteString,
    /// The requested level.
    pub level: i16,
    /// The reason.
    pub reason: FeatureRefusal,
}

/// Why a level was refused.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error, Serialize, Deserialize)]
pub enum FeatureRefusal {
    /// The upgrade type is unknown.
    #[error("Unknown upgrade type.")]
    UpgradeType,
    /// The level is negative.
    #[error("A level cannot be negative.")]
    Negative,
    /// The controller does not know the feature.
    #[error("The controller does not support the feature.")]
    Unsupported,
    /// The level is outside the controller's supported range.
    #[error("The controller supports levels {min} to {max}.")]
    OutOfRange {
        /// The lowest supported level.
        min: i16,
        /// The highest supported level.
        max: i16,
    },
    /// A broker does not know the level; for the format level, any node that did not report it.
    #[error("Broker {0} does not support it.")]
    Broker(i32),
    /// A lower level was requested as an upgrade.
    #[error("This is a downgrade: set the upgrade type to a safe or unsafe downgrade.")]
    NotADowngrade,
    /// A higher level was requested as a downgrade.
    #[error("A downgrade was requested, but the level is higher than the current one.")]
    NotAnUpgrade,
    /// The feature cannot be downgraded.
    #[error("Refusing to downgrade from {0}: metadata might be lost.")]
    NoWayDown(i16),
    /// The request names the feature more than once.
    #[error("The request names the feature more than once.")]
    Duplicate,
    /// A broker has not run this release since it registered.
    #[error("Broker {0} has not reported its retention settings. Start it with this release, or remove it.")]
    NoSettings(i32),
    /// The level would make one broker's retention apply to all.
    #[error(
        "All brokers will share {key}, but broker {} has {:?} and broker {} has {:?}. Restart them with the same value \
         in their files, or run `goatq cluster config set {key}=VALUE`.",
        values[0].0, values[0].1, values[1].0, values[1].1
    )]
    RetentionDiffers { key: String, values: [(i32, String); 2] },
    /// The level would overrule a broker's dynamic config.
    #[error(
        "All brokers will share {key}={shared}, so the dynamic config {key}={own} of broker {broker} would no longer \
         apply. To apply it on every broker, run `goatq cluster config set {key}={own}`. To drop it, run \
         `goatq cluster config delete --broker {broker} {key}`."
    )]
    RetentionOverruled { key: String, shared: String, broker: i32, own: String },
    /// The level would stop writes.
    #[error(
        "Partition {partition} would get a minimum ISR of {minimum}, but has fewer in-sync replicas. Wait until its \
         replicas have caught up, or keep the former minimum with `goatq cluster config set min.insync.replicas=1`."
    )]
    BelowMinIsr { partition: String, minimum: usize },
}

impl FeatureUpdate {
    fn records(&self, cx: &Context<'_>) -> Result<Vec<MetadataRecord>, FeatureRefusal> {
        if current_level(cx, &self.name) == self.level {
            return Ok(Vec::new());
        }
        if self.name != FORMAT_FEATURE {
            return Ok(vec![level_record(&self.name, self.level)]);
        }
        let mut records = raise_format_level(cx, self.level);
        if self.level >= Gate::DerivedDefaults.level() && !cx.image.features.allows(Gate::DerivedDefaults) {
            records.extend(super::derived_defaults::records(cx)?);
        }
        Ok(records)
    }
}

impl Command for UpdateFeatures {
    type Response = Result<(), UpdateFeaturesError>;

    fn decide(self, cx: &mut Context<'_>) -> Decision<Self::Response> {
        let mut records = Vec::new();
        let mut seen = BTreeSet::new();
        for update in &self.updates {
            let refuse = |reason| UpdateFeaturesError { feature: update.name.clone(), level: update.level, reason };
            let checked = match seen.insert(&update.name) {
                true => check(update, cx),
                false => Err(FeatureRefusal::Duplicate),
            };
            match checked.and_then(|()| update.records(cx)) {
                Ok(new) => records.extend(new),
                Err(reason) => return Decision::unchanged(Err(refuse(reason))),
            }
        }
        if self.validate_only {
            records.clear();
        }
        Decision { records, response: Ok(()) }
    }
}

/// The records that raise the format level, and those that keep what the former level only implied.
pub fn raise_format_level(cx: &Context<'_>, level: i16) -> Vec<MetadataRecord> {
    let mut records = vec![FormatLevelRecord { level }.into()];
    if !cx.image.features.allows(Gate::StreamsGroups) && cx.supported.get(STREAMS_VERSION).is_some() {
        records.push(level_record(&STREAMS_VERSION.into(), 1));
    }
    if !cx.image.features.allows(Gate::Annotations) {
        records.extend(super::undelete::implied_grace(cx.image));
    }
    records
}

/// The record that finalizes a level.
pub(crate) fn level_record(name: &ByteString, level: i16) -> MetadataRecord {
    match &**name {
        FORMAT_FEATURE => FormatLevelRecord { level }.into(),
        _ => FeatureLevelRecord { name: name.clone(), level }.into(),
    }
}

/// The level of a feature in a cluster, or on a broker, that does not mention it.
fn implicit_level(name: &str) -> i16 {
    if name == FORMAT_FEATURE { BASE_FORMAT_LEVEL } else { 0 }
}

fn current_level(cx: &Context<'_>, name: &str) -> i16 {
    cx.image.features.level(name).max(implicit_level(name))
}

fn check(update: &FeatureUpdate, cx: &Context<'_>) -> Result<(), FeatureRefusal> {
    if update.upgrade_type == UpgradeType::Unknown {
        return Err(FeatureRefusal::UpgradeType);
    }
    if update.level < 0 {
        return Err(FeatureRefusal::Negative);
    }
    let FeatureRange { min, max, .. } = cx.supported.get(&update.name).ok_or(FeatureRefusal::Unsupported)?;
    if !(min..=max).contains(&update.level) {
        return Err(FeatureRefusal::OutOfRange { min, max });
    }
    let lacks = |features: &std::collections::BTreeMap<ByteString, (i16, i16)>| match features.get(&*update.name) {
        Some((min, max)) => !(*min..=*max).contains(&update.level),
        None => update.level > implicit_level(&update.name),
    };
    // kraft.version concerns only controllers; brokers do not register it.
    if *update.name != *KRAFT_VERSION
        && let Some(broker) = cx.image.brokers.iter().find(|broker| lacks(&broker.features))
    {
        return Err(FeatureRefusal::Broker(broker.id));
    }
    let current = current_level(cx, &update.name);
    if update.level < current {
        if update.upgrade_type == UpgradeType::Upgrade {
            return Err(FeatureRefusal::NotADowngrade);
        }
        if matches!(&*update.name, METADATA_VERSION | KRAFT_VERSION | FORMAT_FEATURE) {
            return Err(FeatureRefusal::NoWayDown(current));
        }
    } else if update.level > current && update.upgrade_type != UpgradeType::Upgrade {
        return Err(FeatureRefusal::NotAnUpgrade);
    }
    Ok(())
}
