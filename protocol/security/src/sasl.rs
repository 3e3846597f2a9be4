//! SASL mechanisms and JAAS configuration.
