//! RSA-PSS certificate signatures with the longest salt that fits the key, which is OpenSSL 3.0's default.
//!
//! webpki only knows salts as long as the digest. It finds an algorithm by its encoded parameters, so each salt length
//! needs an entry.

use std::sync::LazyLock;

use aws_lc_rs::signature::{
    RSA_PSS_2048_8192_SHA256, RSA_PSS_2048_8192_SHA384, RSA_PSS_2048_8192_SHA512, RsaParameters, RsaPssSaltLength,
    VerificationAlgorithm,
};
use rustls::crypto::aws_lc_rs::default_provider;
use rustls::pki_types::{AlgorithmIdentifier, InvalidSignature, SignatureVerificationAlgorithm, alg_id};

const KEY_BITS: [u16; 4] = [2048, 3072, 4096, 8192];

#[derive(Debug)]
struct LongSalt {
    id: AlgorithmIdentifier,
    parameters: RsaParameters,
}

impl SignatureVerificationAlgorithm for LongSalt {
    fn verify_signature(&self, key: &[u8], message: &[u8], signature: &[u8]) -> Result<(), InvalidSignature> {
        self.parameters.verify_sig(key, message, signature).map_err(|_| InvalidSignature)
    }

    fn public_key_alg_id(&self) -> AlgorithmIdentifier {
        alg_id::RSA_ENCRYPTION
    }

    fn signature_alg_id(&self) -> AlgorithmIdentifier {
        self.id
    }
}

/// Replaces the one-byte salt length that ends an identifier (RFC 4055, section 3.1) with one of two bytes.
fn with_salt(usual: AlgorithmIdentifier, salt_bytes: u16) -> AlgorithmIdentifier {
    const PARAMETERS_LENGTH_AT: usize = 12;
    const SALT_FIELD_BYTES: usize = 5;
    let mut der = usual.as_ref().to_vec();
    der.truncate(der.len() - SALT_FIELD_BYTES);
    der.extend([0xa2, 4, 0x02, 2]);
    der.extend(salt_bytes.to_be_bytes());
    der[PARAMETERS_LENGTH_AT] += 1;
    AlgorithmIdentifier::from_slice(der.leak())
}

/// Returns the provider's algorithms, and those with long salts.
pub(super) fn certificate_algorithms() -> &'static [&'static dyn SignatureVerificationAlgorithm] {
    static ALL: LazyLock<Vec<&'static dyn SignatureVerificationAlgorithm>> = LazyLock::new(|| {
        let mut all = default_provider().signature_verification_algorithms.all.to_vec();
        let digests = [
            (alg_id::RSA_PSS_SHA256, RSA_PSS_2048_8192_SHA256, 32),
            (alg_id::RSA_PSS_SHA384, RSA_PSS_2048_8192_SHA384, 48),
            (alg_id::RSA_PSS_SHA512, RSA_PSS_2048_8192_SHA512, 64),
        ];
        for (id, parameters, digest_bytes) in digests {
            for salt_bytes in KEY_BITS.map(|bits| bits / 8 - digest_bytes - 2) {
                let parameters = parameters.copy_with_pss_salt_length(RsaPssSaltLength::Custom(salt_bytes));
                all.push(Box::leak(Box::new(LongSalt { id: with_salt(id, salt_bytes), parameters })));
            }
        }
        all
    });
    &ALL
}
