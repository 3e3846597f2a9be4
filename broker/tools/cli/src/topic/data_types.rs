//! `--key-type` and `--value-type`.

use clap::Args;
use goatq_admin::consume::ConsumedRecord;
use goatq_admin::schemas::codec::Part;
use goatq_filter::data_type::{DataType, DataTypes};

#[derive(Debug, Clone, Copy, Args)]
pub(super) struct TypeArgs {
    /// As --value-type, for keys. Streams' keys are windowed, session or window-store, or such as windowed:long.
    #[arg(long, value_name = "TYPE")]
    key_type: Option<DataType>,
    /// The values' serializer: string, short, integer, long, float, double, uuid, binary-uuid or hex.
    #[arg(long, value_name = "TYPE")]
    value_type: Option<DataType>,
}

impl TypeArgs {
    pub(super) fn get(self) -> DataTypes {
        DataTypes { key: self.key_type, value: self.value_type, guesses: false }
    }
}

/// Returns the flag for the type that a part seems to have.
pub(super) fn likely_flag(record: &ConsumedRecord, part: Part) -> Option<String> {
    Some(format!("--{part}-type {}", DataType::guess(part, part.of(record)?)?))
}
