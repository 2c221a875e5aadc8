cfgstore:
    prefix: /shop/prod/

parameters:
    default_name: A shop without a name
    env(LOCK_DSN): 'cfgstore://'

framework:
    secret: only-for-this-example
    http_method_override: false
    router: { resource: '%kernel.project_dir%/routes.yaml', utf8: true }
    lock: '%env(LOCK_DSN)%'
    messenger:
        transports: { orders: 'shop-queue://' }
        routing: { Shop\Order: orders }

services:
    _defaults: { autowire: true, autoconfigure: true }
    Shop\ShopController:
        public: true
        arguments:
            $name: '%env(default:default_name:cfgstore:shop:name)%'
    Shop\OrderHandler:
        tags: [messenger.message_handler]
    Shop\QueueTransport:
        tags: [messenger.transport_factory]

when@dev:
    framework:
        profiler: true
    web_profiler:
        toolbar: true

when@test:
    cfgstore:
        fake: { shop: { name: Test shop, theme: { colour: grey } }, payment/limits: { max: 10 } }
