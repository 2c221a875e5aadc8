//! These tests are one program, so that they are linked once.

mod damage;
mod growth;
mod kill;
mod member;
mod restore;
mod support;
