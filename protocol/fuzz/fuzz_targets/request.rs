//! Fuzzes request frames: any header, and the body of every known API and version.
#![no_main]

use bytes::Bytes;
use goatq_protocol::header::RequestHeader;
use goatq_protocol::message::Codec;
use libfuzzer_sys::fuzz_target;

fuzz_target!(|frame: &[u8]| {
    let Ok((header, body)) = RequestHeader::decode(Bytes::copy_from_slice(frame)) else { return };
    let Some(codec) = Codec::find(header.api_key) else { return };
    if let Ok(encoded) = (codec.recode_request)(body, header.api_version) {
        let encoded = encoded.expect("a decoded message can be encoded");
        let again = (codec.recode_request)(encoded.clone(), header.api_version).expect("an encoded message can be decoded");
        assert_eq!(again, Ok(encoded));
    }
});
