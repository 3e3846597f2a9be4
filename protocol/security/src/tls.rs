//! Key stores, trust stores and TLS contexts.
