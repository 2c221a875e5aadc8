cfgstore:
    prefix: ~
    layers: '%env(APP_LAYERS)%'
    merge: true

parameters:
    fallback: 7
    env(APP_LAYERS): /shop/prod/

framework:
    # A setting of another bundle accepts a stored value.
    secret: '%env(cfgstore:secret)%'
    router: { resource: '%kernel.project_dir%/../../bindings/php/tests/Symfony/App/routes.yaml' }
    lock: { memory: in-memory, expiring: 'cfgstore://expiring' }
    messenger:
        routing: { Cfgstore\Tests\Symfony\App\Task: orders, Cfgstore\Tests\Symfony\App\Batched: orders }
        transports:
            orders: { dsn: 'shop-queue://', retry_strategy: { max_retries: 0 } }

services:
    _defaults: { autowire: true, autoconfigure: true, public: true }
    Cfgstore\Tests\Symfony\App\Probe:
        tags: [messenger.message_handler]
    Cfgstore\Tests\Symfony\App\BatchHandler:
        tags: [messenger.message_handler]
    Cfgstore\Tests\Symfony\App\Warmer: ~
    locks: '@lock.factory'
    locks.memory: '@lock.memory.factory'
    locks.expiring: '@lock.expiring.factory'
    semaphores: '@Symfony\Component\Semaphore\SemaphoreFactory'
    bus: '@messenger.default_bus'
    # Each instance resolves its variables when it is built.
    variables:
        class: ArrayObject
        autowire: false
        shared: false
        arguments:
            -   path: '%env(cfgstore:database:port)%'
                dots: '%env(cfgstore:database.replicas:0)%'
                document: '%env(cfgstore:database:replicas)%'
                slash: '%env(cfgstore:payment::limits:max)%'
                dash: '%env(cfgstore:mail:reply-to:_)%'
                cast: '%env(string:cfgstore:database:port)%'
                int: '%env(int:cfgstore:database:pool)%'
                bool: '%env(bool:cfgstore:database:tls)%'
                inside: 'db:%env(cfgstore:database:port)%?password=%env(cfgstore:database:password)%'
                default: '%env(default:fallback:cfgstore:database:nothing)%'
                default_null: '%env(default::cfgstore:nothing)%'
    missing:
        class: ArrayObject
        autowire: false
        arguments: [['%env(cfgstore:payment::nothing:here)%']]
