# The pool needs the settings in deploy/monitoring/datadog/php-fpm-pool.conf. Add one instance for each pool.
init_config:
instances:
  - status_url: http://127.0.0.1:9001/status
    ping_url: http://127.0.0.1:9001/ping
    ping_reply: pong
    use_fastcgi: true
