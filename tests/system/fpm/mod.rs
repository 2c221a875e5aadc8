//! Tests of the extension in php-fpm behind nginx: load, reloads, forks, opcache and shutdown.

mod access;
mod fork;
mod fresh;
mod leak;
mod metrics;
mod opcache;
mod pair;
mod password;
mod preload;
mod quit;
mod reload;
