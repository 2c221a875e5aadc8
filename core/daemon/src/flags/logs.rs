//! The flags for the log level, format and output.

use cfgstore_server_base::start_error::StartError;
use clap::Args;

#[derive(Debug, Args)]
pub(super) struct Logs {
    /// Log level (debug, info, warn, error), or a filter such as cfgstore_replica=debug,info
    #[arg(long, default_value = "info", value_name = "LEVEL")]
    log_level: String,
    /// Log format: console, or json for one JSON object per line
    ///
    /// An object has timestamp (RFC 3339), level, target, message and the fields of the event. A line of the
    /// audit log has event in place of message.
    ///
    /// If the call that caused a line is part of a trace, the line also has `trace_id` and `span_id` in
    /// hexadecimal, and their lower 64 bits as the decimal strings `dd.trace_id` and `dd.span_id` for Datadog. If
    /// the call has no span of its own, `span_id` is the caller's.
    #[arg(long, default_value = "console", value_parser = ["console", "json"], value_name = "FORMAT")]
    log_format: String,
    /// Accepted for compatibility with etcd: zap
    #[arg(long, default_value = "zap", hide = true)]
    logger: String,
    /// Log output: stderr or stdout. One line of text on stdout always reports that the server is ready
    #[arg(long, default_value = "stderr", value_name = "OUTPUT")]
    log_outputs: String,
}

/// The logging settings of a process.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Logging {
    /// A filter in the syntax of `tracing-subscriber`.
    pub filter: String,
    /// Whether to write one JSON object per line instead of human-readable text.
    pub json: bool,
    /// Whether to write to standard output instead of standard error.
    pub stdout: bool,
}

impl Logs {
    pub fn read(&self) -> Result<Logging, StartError> {
        let refuse = |setting, reason| Err(StartError::Config { setting, reason });
        if !matches!(self.logger.as_str(), "zap" | "default") {
            let reason = format!("{:?} is not supported; use zap or leave it out", self.logger);
            return refuse("--logger", reason);
        }
        if !matches!(self.log_outputs.as_str(), "stderr" | "stdout" | "default") {
            let reason = format!(
                "{:?} is not supported: use stderr or stdout, and redirect it",
                self.log_outputs
            );
            return refuse("--log-outputs", reason);
        }
        let filter = match self.log_level.as_str() {
            // openraft is too verbose at this level.
            "info" => "info,openraft=warn",
            // The libraries would log every frame of every connection.
            "debug" => "debug,openraft=info,h2=info,hyper=info,hyper_util=info,tower=info,sled=info",
            // Any other word would name a module, and so hide the errors of all others.
            "warning" => "warn",
            // etcd's levels that tracing does not have.
            "dpanic" | "panic" | "fatal" => "error",
            other => other,
        };
        Ok(Logging {
            filter: filter.to_owned(),
            json: self.log_format == "json",
            stdout: self.log_outputs == "stdout",
        })
    }
}
