//! A host's registered services with their checks, and the catalogue of all instances.
