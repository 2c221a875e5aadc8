# A Laravel application and its store on one machine (see docs/operate/docker.md#run-in-production-with-docker-compose). Add your web server and your database.
x-application: &application
  # Your image, with the lines of docs/operate/docker.md#build-the-images.
  # Give it no env_file, because workers and commands are refused once its values differ from the stored ones.
  image: shop
  user: www-data
  environment: &environment
    CFGSTORE_ENVIRONMENT: shop/prod
    CFGSTORE_JOIN_TOKEN_FILE: /run/secrets/token
  secrets: [token]
  # With the copy in this volume, containers start while the store is down.
  volumes: ["agents:/var/lib/cfgstore"]
  # PHP runs once the container has its variables.
  healthcheck: {test: [CMD, php, -r, ";"], interval: 5s, start_period: 30s}
  depends_on: {migration: {condition: service_completed_successfully}}
  restart: unless-stopped
  stop_signal: SIGTERM
  # Allow for your longest job or task.
  stop_grace_period: 90s

services:
  php-fpm:
    <<: *application
    command: [php-fpm]
    environment: {<<: *environment, CFGSTORE_START_TIMEOUT: 1h}
    stop_signal: SIGQUIT

  worker:
    <<: *application
    command: [php, artisan, "queue:work"]

  scheduler:
    <<: *application
    command: [php, artisan, "schedule:work"]

  migration:
    <<: *application
    command: [php, artisan, migrate, --force]
    depends_on:
      store: {condition: service_started}
      # With a health check on your database, the migration waits until that accepts connections.
      # database: {condition: service_healthy}
    restart: "no"

  store:
    image: cfgstore
    # Without its volume, this member serves no data until it is restored.
    command: [cfgstored, --require-membership]
    volumes: ["store:/var/lib/cfgstore", "backups:/var/backups/cfgstore"]
    restart: unless-stopped
    stop_grace_period: 60s

secrets:
  token: {file: secrets/token}

volumes:
  agents:
  backups:
  store:
