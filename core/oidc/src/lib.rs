//! The login at an OpenID Connect provider.
