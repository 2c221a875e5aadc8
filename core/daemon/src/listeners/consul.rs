//! Serves Consul's HTTP API at `--listen-consul-urls`, so that programs written for Consul can use cfgstore.
//!
//! The protocol is in [`cfgstore_consul`]. This file checks the flags, binds the ports, and passes each connection to
//! that crate.

use cfgstore_consul::{Consul, Settings};
use cfgstore_host::listeners::{Host, Listener, Socket};
use cfgstore_host::net::port::Port;
use cfgstore_server_base::config::{HostConfig, ListenAddress};
use cfgstore_server_base::start_error::StartError;
use futures_util::FutureExt;
use futures_util::future::{BoxFuture, join_all};

pub(crate) const FLAG: &str = "--listen-consul-urls";

pub(crate) struct ConsulListener {
    urls: Vec<ListenAddress>,
    /// The prefix that the keys of Consul's API have in the store.
    prefix: String,
}

impl ConsulListener {
    pub fn new(urls: Vec<ListenAddress>, prefix: &str) -> Result<ConsulListener, StartError> {
        if let Some(url) = urls.iter().find(|url| url.tcp().is_none()) {
            return Err(StartError::config(
                FLAG,
                format!("{url} is not a port: use http:// or https://"),
            ));
        }
        let own_prefixes = ["/_cfgstore/", cfgstore_client::services::PREFIX];
        if own_prefixes.iter().any(|own| prefix.starts_with(own)) {
            let reason = "lies among cfgstore's own keys: choose a prefix such as /consul/";
            return Err(StartError::config("--consul-prefix", reason));
        }
        let prefix = prefix.to_owned();
        Ok(ConsulListener { urls, prefix })
    }
}

impl Listener for ConsulListener {
    fn name(&self) -> &'static str {
        "consul"
    }

    fn bind<'a>(&'a mut self, config: &'a mut HostConfig) -> BoxFuture<'a, Result<Vec<Port>, StartError>> {
        Box::pin(async move {
            if self.urls.iter().any(ListenAddress::is_tls) && !config.client_tls.is_set() {
                return Err(StartError::config(
                    FLAG,
                    "has an https:// address: set --cert-file and --key-file",
                ));
            }
            config.require_tls(&self.urls)?;
            let ports = Port::bind_all(&mut self.urls).await;
            ports.map_err(|error| error.caused_by(FLAG))
        })
    }

    fn serve(self: Box<Self>, sockets: Vec<Socket>, host: Host) -> BoxFuture<'static, ()> {
        let config = host.config();
        let is_loopback = sockets.iter().all(Socket::is_loopback);
        let settings = Settings {
            prefix: self.prefix,
            is_loopback,
            other_hosts: config.host_whitelist.clone(),
            head_timeout: config.header_timeout,
        };
        let consul = Consul::new(settings, host.discovery());
        // Limit Consul's blocking queries (long polls), so that they cannot take all of the server's connections.
        consul.limit_blocking_queries(host.max_connections());

        let serve_port = |socket: Socket| {
            let consul = consul.clone();
            let host = host.clone();
            socket.serve(move |stream, channel| {
                let consul = consul.clone();
                let stopped = host.stopped().boxed();
                let authenticator = host.visitors(channel, "consul");
                async move { consul.serve(stream, authenticator, stopped).await }
            })
        };
        let serving = join_all(Vec::from_iter(sockets.into_iter().map(serve_port)));
        Box::pin(async move {
            // `run` does the background work, for as long as the ports are served.
            tokio::select! {
                _ = serving => {}
                () = consul.run() => {}
            }
        })
    }
}
