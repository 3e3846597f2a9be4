//! Clients that only some kinds of simulation run. [`goatq_traffic`] has those that all runs share.

pub(crate) mod bulk;
pub(crate) mod churn;
pub(crate) mod combined;
pub(crate) mod damage_table;
pub(crate) mod durabilities;
pub(crate) mod fail_back;
pub(crate) mod incidents;
pub(crate) mod lasting;
pub(crate) mod mirror;
pub(crate) mod neighbors;
pub(crate) mod past;
pub(crate) mod queue;
pub(crate) mod resetter;
pub(crate) mod tiered;
pub(crate) mod undeleter;
