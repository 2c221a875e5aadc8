//! TLS for the listeners and the connections of cfgstore.
