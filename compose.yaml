# `docker compose up` runs a PHP shop at http://localhost:8000, its worker, the store, and the console at
# http://localhost:2390. The first start prints the console's password. To copy this file for your own
# application, see docs/other/laptops.md#plain-docker-compose.
x-image: &image
  image: ${COMPOSE_PROJECT_NAME}-php
  pull_policy: never
  # An image for php-fpm or Apache names another signal, which suits only that server.
  stop_signal: SIGTERM

x-application: &application
  <<: *image
  entrypoint: [cfgctl, entrypoint, docker-php-entrypoint]
  environment: &environment
    CFGSTORE_JOIN_TOKEN_FILE: /run/join/token
    CFGSTORE_ENVIRONMENT: shop/dev
  user: www-data
  working_dir: /app
  volumes: [&code "./examples/shop:/app", "token:/run/join:ro", "agents:/var/lib/cfgstore"]
  depends_on: {setup: {condition: service_completed_successfully}}
  # PHP runs once the container has its variables. An image's own check would suit only its web server.
  healthcheck: {test: [CMD, php, -r, ";"], interval: 5s, start_period: 30s}
  restart: unless-stopped
  # Allow for your longest job or task.
  stop_grace_period: 90s

services:
  shop:
    <<: *application
    command: [php, -S, "0.0.0.0:8000", -t, public]
    ports: ["127.0.0.1:${SHOP_PORT:-8000}:8000"]

  worker:
    <<: *application
    # The worker exits after a change of its variables, and the loop starts it with the new ones. A failure ends the loop.
    # For queue:work, messenger:consume or Horizon, drop the loop, because they restart by themselves.
    command: [sh, -ec, "while :; do php worker.php; done"]

  store:
    <<: *image
    # This builds the image of all services. The profile "demo" compiles fastest, and does not optimise.
    build:
      context: .
      dockerfile: deploy/php.Dockerfile
      args: {PHP_IMAGE: "php:8.4-cli", CFGSTORE_PROFILE: demo}
    entrypoint: [cfgstored]
    environment: {CFGSTORE_DATA_DIR: /store/data}
    user: root
    volumes: ["store:/store"]
    healthcheck: {test: [CMD, cfgctl, --no-start, endpoint, health], interval: 5s, start_period: 30s}
    # The console has no TLS here, so publish it only on loopback.
    ports: ["127.0.0.1:${CONSOLE_PORT:-2390}:2390"]
    # Its log would bury the password. `docker compose logs store` shows it.
    attach: false
    restart: unless-stopped

  # Prepares the store through its socket, and exits. It imports the files only once, so your changes stay.
  setup:
    <<: *image
    entrypoint:
      - sh
      - -ec
      - |
        ctl() { cfgctl --no-start --timeout 60 "$$@"; }
        for _ in $$(seq 60); do ctl endpoint health >/dev/null 2>&1 && break; sleep 1; done
        if [ ! -e /store/prepared ]; then
          ctl cluster create --name store --address store --nat >/dev/null
          ctl apply -f config --prefix /shop/
          # The empty secrets of .env.example would hide those of a .env.
          if [ -e .env ]; then ctl env import shop/dev .env; else ctl env import shop/dev .env.example; fi
          rm -f /run/join/token
          touch /store/prepared
        fi
        [ -s /run/join/token ] ||
          ctl token create host --env shop/dev --prefix /shop/ --reusable --ttl 3650d >/run/join/token
        ctl ui enable http://localhost:${CONSOLE_PORT:-2390} --listen 0.0.0.0:2390 --allow-plain-text
    environment: {CFGSTORE_DATA_DIR: /store/data}
    user: root
    working_dir: /app
    volumes: [*code, "store:/store", "token:/run/join"]
    healthcheck: {disable: true}
    depends_on: [store]

volumes:
  store:
  token:
  agents:
