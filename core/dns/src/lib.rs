//! Answers to DNS questions about services.
