<?php

declare(strict_types=1);

namespace Cfgstore\Tests\Symfony;

use Cfgstore\Tests\Support\Php;
use Cfgstore\Tests\Support\Scratch;
use Cfgstore\Tests\Support\Store;

final class FlagsTest extends ShopTestCase
{
    public function testTwigAndTheServiceReadOneRevision(): void
    {
        self::$host->cfgctl('flag', 'init', '/shop/prod/flags/f', '--add-user=42');
        $settings = Scratch::folder() . '/flags.yaml';
        file_put_contents($settings, "services:
            templates: { alias: twig, public: true }
            flags: { alias: Cfgstore\Symfony\Config, public: true }");
        $shop = $this->shopWith(['APP_ENV' => 'dev', 'APP_SETTINGS' => $settings, 'APP_VAR_DIR' => Scratch::folder()]);
        $this->assertSame(['1||x', '1||x', 'TARGETING_MATCH', '||x'], $shop->run(<<<'PHP'
            $template = $container->get('templates')->createTemplate(
                "{{ flag('f', false, 42) }}|{{ flag('f', context={targetingKey: 7}) }}|{{ flag('g', 'x') }}",
            );
            $response = $kernel->handle($request = Request::create('/plain'));
            $seen = [$template->render()];
            $container->get('cfgstore.client')->set('flags/f.state', 'DISABLED');
            array_push($seen, $template->render(), $container->get('flags')->flagDetails('f', false, 42)->reason);
            $kernel->terminate($request, $response);
            return [...$seen, $template->render()];
            PHP));
    }

    public function testTheTemplateOfTheManualServesGuests(): void
    {
        self::$host->cfgctl('flag', 'init', '/shop/prod/flags/checkout', '--when=plan = pro');
        preg_match('/^\{% if flag.*/m', file_get_contents(__DIR__ . '/../../../../docs/env/symfony.md'), $example);
        $shop = new Shop(self::$host->env() + ['TEMPLATE' => "$example[0]on{% endif %}"]);
        $this->assertSame(['', 'on'], $shop->run(<<<'PHP'
            $loader = new Twig\Loader\ArrayLoader(['page' => getenv('TEMPLATE')]);
            $twig = new Twig\Environment($loader, ['strict_variables' => true]);
            $twig->addExtension(new Cfgstore\Symfony\TwigExtension($container->get('cfgstore.config')));
            $render = fn (?array $user) => $twig->render('page', ['app' => ['user' => $user]]);
            return [$render(null), $render(['id' => 1, 'plan' => 'pro'])];
            PHP));
    }

    public function testAUserAsTheDefaultIsRefusedAlsoInATemplate(): void
    {
        self::$host->put('/shop/prod/flags/on', true);
        $this->assertSame([true, true, '1'], (new Shop(self::$host->env()))->run(<<<'PHP'
            $config = $container->get('cfgstore.config');
            $twig = new Twig\Environment(new Twig\Loader\ArrayLoader());
            $twig->addExtension(new Cfgstore\Symfony\TwigExtension($config));
            $isRefused = function (Closure $call): bool {
                try {
                    $call();
                    return false;
                } catch (Exception $error) {
                    return str_contains($error->getMessage(), 'third argument');
                }
            };
            return [
                $isRefused(fn () => $config->flag('on', 42)),
                $isRefused(fn () => $twig->createTemplate("{{ flag('on', 42) }}")->render()),
                $twig->createTemplate("{{ flag('on', false, 42) }}")->render(),
            ];
            PHP));
    }

    public function testAMissingStoreGivesTheDefaultAndAMissingExtensionThrows(): void
    {
        $code = '
            $kernel->handle(Request::create("/plain"));
            $config = $container->get("cfgstore.config");
            return Cfgstore\Tests\Package\Outcome::of(
                fn () => [$config->flag("f", 5), $config->flagDetails("f")->error],
            );';
        $this->assertSame([5, 'GENERAL'], (new Shop((new Store())->env(autostart: false)))->run($code));
        $this->assertSame('UnavailableException', (new Shop(Php::withoutExtension()))->run($code));
    }

    public function testAWorkerRuntimePassesTheCookieAsTheSubject(): void
    {
        $release = self::$host->release('/shop/prod/n', 2, 'users:100%');
        try {
            $shop = new Shop(self::$host->env(settings: 'cfgstore.subject_cookie=visitor'));
            $this->assertSame(['2', '1'], $shop->run('return array_map(
                fn ($cookie) => $kernel->handle(Request::create("/probe/read", server: ["HTTP_COOKIE" => $cookie]))
                    ->getContent(),
                ["visitor=a", "other=a"],
            );'));
        } finally {
            self::$host->client()->changeSet($release)->withdraw();
        }
    }
}
