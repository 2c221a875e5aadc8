home:
    path: /
    controller: Shop\ShopController::home

order:
    path: /order
    methods: POST
    controller: Shop\ShopController::order

when@dev:
    profiler:
        resource: '@WebProfilerBundle/Resources/config/routing/profiler.xml'
        prefix: /_profiler
    toolbar:
        resource: '@WebProfilerBundle/Resources/config/routing/wdt.xml'
        prefix: /_wdt
