//! Tests the client against real and scripted servers. A test that needs a process to itself uses `support::worker`.

mod support;

mod apply;
mod autostart;
mod failover;
mod fork;
mod kv;
mod lock;
mod pollable;
mod recipes;
mod sealing;
mod security;
mod versions;
mod watch;
