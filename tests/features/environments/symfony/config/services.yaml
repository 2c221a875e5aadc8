framework:
    secret: '%env(APP_SECRET)%'
    http_method_override: false
    handle_all_throwables: true
    php_errors: { log: true }
    messenger:
        transports: { jobs: 'doctrine://default' }
        routing: { App\Job: jobs, App\Step: jobs }

services:
    _defaults: { autowire: true, autoconfigure: true, public: true }
    Symfony\Component\Dotenv\Command\DotenvDumpCommand: ~
    App\ReportCommand: ~
    App\EnqueueCommand: ~
    App\StreamCommand:
        arguments: { $sender: '%env(default::MAIL_FROM_NAME)%' }
    App\Shop:
        arguments: ['%env(MAIL_FROM_NAME)%', '%kernel.debug%', '%kernel.secret%']

    # Debian lacks DoctrineBundle, which would define these.
    Doctrine\DBAL\Connection:
        factory: [App\Shop, connect]
        arguments: ['%env(resolve:DATABASE_URL)%']
    Symfony\Component\Messenger\Bridge\Doctrine\Transport\Connection:
        arguments: [[]]
    messenger.transport.jobs:
        class: Symfony\Component\Messenger\Bridge\Doctrine\Transport\DoctrineTransport
        arguments: { $serializer: '@messenger.default_serializer' }
        tags: [{ name: messenger.receiver, alias: jobs }]
