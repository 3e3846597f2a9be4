//! What the log cannot tell about an unfinished record, and how a page stores it.
//!
//! An encoded attempt has 13 bytes: the position in the page (u16), the deliveries (i16), the phase (u8) and the retry
//! time or the lock's deadline (i64). From format level 3, the phase has the [`RUN`] flag, and the number of consecutive
//! records with this attempt follows (u16). A lock then adds its holder (u64), the broker that granted it (i32) and its
//! duration (u32). All are big-endian.

use aws_lc_rs::digest::{SHA256, digest};
use bytes::{Buf, BufMut};

use crate::dead_letters::Cause;

const RUN: u8 = 0x80;
const SUSPECT: u8 = 0x40;
/// The phases from 2 on.
const CAUSES: [Cause; 4] = [Cause::Rejected, Cause::DeliveryLimit, Cause::Expired, Cause::Overflow];

/// Who holds a lock. It names no connection, session or broker, so it means the same to every leader.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Holder(u64);

impl Holder {
    pub fn of(member: &str) -> Self {
        Self(digest(&SHA256, member.as_bytes()).as_ref().get_u64())
    }
}

impl From<i64> for Holder {
    fn from(number: i64) -> Self {
        Self(number.cast_unsigned())
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Attempt {
    pub(super) deliveries: i16,
    /// Whether the last delivery ended without an acknowledgement, so that the record may have crashed its consumer.
    pub(super) is_suspect: bool,
    pub(super) phase: Phase,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Phase {
    /// The record may be delivered again from this wall time.
    Retry(i64),
    /// A member holds a durable lock. Format level 2 does not store its terms.
    Locked(Option<Terms>),
    /// The record is finished once its dead letter is durable.
    Archiving(Cause),
}

/// What a new leader needs to continue a lock.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Terms {
    pub(super) holder: Holder,
    pub(super) broker: i32,
    pub(super) until_ms: i64,
    pub(super) duration_ms: u32,
}

impl Attempt {
    pub(super) fn new(deliveries: i16, phase: Phase) -> Self {
        Self { deliveries, is_suspect: false, phase }
    }

    /// Writes the attempt of `run` records.
    pub(super) fn encode(&self, position: u16, run: u16, out: &mut Vec<u8>) {
        let (phase, time_ms, terms) = match self.phase {
            Phase::Retry(retry_ms) => (0, retry_ms, None),
            Phase::Locked(terms) => (1, terms.map_or(0, |terms| terms.until_ms), Some(terms)),
            Phase::Archiving(cause) => (2 + CAUSES.iter().position(|it| *it == cause).unwrap_or(0) as u8, 0, None),
        };
        out.put_u16(position);
        out.put_i16(self.deliveries);
        out.put_u8(phase | RUN | if self.is_suspect { SUSPECT } else { 0 });
        out.put_i64(time_ms);
        out.put_u16(run);
        if let Some(terms) = terms {
            out.put_u64(terms.map_or(0, |terms| terms.holder.0));
            out.put_i32(terms.map_or(0, |terms| terms.broker));
            out.put_u32(terms.map_or(0, |terms| terms.duration_ms));
        }
    }

    /// Returns the position and the number of records, and their attempt.
    pub(super) fn decode(data: &mut &[u8]) -> Option<(u16, u16, Self)> {
        let position = data.try_get_u16().ok()?;
        let deliveries = data.try_get_i16().ok()?;
        let flags = data.try_get_u8().ok()?;
        let time_ms = data.try_get_i64().ok()?;
        let run = if flags & RUN == 0 { 1 } else { data.try_get_u16().ok()? };
        let phase = match flags & !(RUN | SUSPECT) {
            0 => Phase::Retry(time_ms),
            1 if flags & RUN == 0 => Phase::Locked(None),
            1 => {
                let holder = Holder(data.try_get_u64().ok()?);
                let broker = data.try_get_i32().ok()?;
                let terms = Terms { holder, broker, until_ms: time_ms, duration_ms: data.try_get_u32().ok()? };
                Phase::Locked((terms.duration_ms > 0).then_some(terms))
            }
            other => Phase::Archiving(*CAUSES.get(usize::from(other) - 2)?),
        };
        Some((position, run, Self { deliveries, is_suspect: flags & SUSPECT != 0, phase }))
    }
}
