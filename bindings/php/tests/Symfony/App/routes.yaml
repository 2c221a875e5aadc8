example:
    resource: ../../../../../examples/symfony/routes.yaml

probe:
    path: /probe/{action}
    controller: Cfgstore\Tests\Symfony\App\Probe::page

plain:
    path: /plain
    controller: Cfgstore\Tests\Symfony\App\PlainPage
