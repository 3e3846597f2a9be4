//! Schemas as a base64 `FileDescriptorProto`. Serializers outside Java send them, and ask for them with
//! `format=serialized`.

mod model;
mod options;
mod read;
mod write;

use base64::Engine as _;
use base64::engine::{DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig};
use prost::Message as _;

use super::names::Names;
use super::syntax::File;
use crate::InvalidSchema;

const BASE64: GeneralPurpose = GeneralPurpose::new(
    &base64::alphabet::STANDARD,
    GeneralPurposeConfig::new()
        .with_decode_padding_mode(DecodePaddingMode::Indifferent)
        .with_decode_allow_trailing_bits(true),
);

/// Returns `None` if the text is no descriptor at all.
pub(super) fn read(text: &str) -> Option<Result<File, InvalidSchema>> {
    read_bytes(&BASE64.decode(text).ok()?)
}

pub(super) fn read_bytes(bytes: &[u8]) -> Option<Result<File, InvalidSchema>> {
    // prost refuses more than 100 levels.
    model::File::decode(bytes).ok().map(read::file)
}

pub(super) fn write(file: &File, names: &Names<'_>) -> String {
    BASE64.encode(write::file(file, names).encode_to_vec())
}
