<?php

declare(strict_types=1);

namespace Cfgstore\Tests\Laravel;

final class FlagsTest extends ShopTestCase
{
    private const PRELUDE = '
        $manager = app(Laravel\Pennant\FeatureManager::class);
        $driver = $manager->store("cfgstore")->getDriver();
        $send = fn (string $name) => event("Laravel\\\\Octane\\\\Events\\\\$name", [new stdClass()]);';

    public function testPennantNeedsOneSettingAlsoWithACachedConfiguration(): void
    {
        $this->installPennant();
        $this->store->cfgctl('flag', 'init', '/shop/prod/flags/f', '--add-user=42,sales_team:7', '--when=plan in pro');
        $this->store->cfgctl('flag', 'init', '/shop/prod/flags/off');
        $this->store->cfgctl('flag', 'init', '/shop/prod/flags/colour', '--on', '--variant=on=b', '--variant=off=r');
        $this->store->put('/shop/prod/flags/invalid', 1);
        $this->shop->artisan('config:cache');
        $this->assertSame([
            'stores' => ['array', 'cfgstore'],
            'scopes' => ['f' => [1 => true, 3 => false, true, false, true, false, true]],
            'values' => [false, 'b', false, 'resolved 1', false],
            'all' => ['off', 'invalid', 'absent', 'colour', 'f'],
            'writes' => array_fill(0, 3, 'UnsupportedException'),
            'stored' => ['colour', 'f', 'invalid', 'off'],
            'flushes' => 1,
            'unknown' => [['feature' => 'x', 'scope' => 1]],
            'model as id' => 'INVALID_CONTEXT',
        ], $this->shop->run(self::PRELUDE . '
            class User extends Illuminate\Database\Eloquent\Model {}
            class SalesTeam extends Illuminate\Database\Eloquent\Model {}
            $user = fn (int $id) => (new User())->forceFill(["id" => $id]);
            $team = fn (int $id) => (new SalesTeam())->forceFill(["id" => $id]);
            Cfgstore::flagAttributesUsing(fn (mixed $scope) => $scope === "paying" ? ["plan" => "pro"] : null);
            foreach (["off", "invalid", "absent", "for-teams"] as $name) {
                $driver->define($name, fn (mixed $scope) => "resolved $scope");
            }
            require_once ' . var_export(__DIR__ . '/../Package/Outcome.php', true) . ';
            $writes = [fn () => $driver->set("f", 1, 1), fn () => $driver->setForAllScopes("f", 1)];
            $unknown = collect();
            app("events")->listen(fn (Laravel\Pennant\Events\UnknownFeatureResolved $it) => $unknown->push($it));
            $driver->purge(null);
            event(new Illuminate\Queue\Events\Looping("database", "default"));
            return [
                "stores" => array_keys(config("pennant.stores")),
                "scopes" => $driver->getAll(
                    ["f" => [1 => $user(42), 3 => $user(7), $team(7), $team(42), 42, null, "paying"]],
                ),
                "values" => array_map(fn ($f) => $driver->get($f, 1), ["off", "colour", "invalid", "absent", "x"]),
                "all" => $driver->definedFeaturesForScope(1),
                "writes" => array_map(
                    \Cfgstore\Tests\Package\Outcome::of(...),
                    [...$writes, fn () => $driver->delete("f", 1)],
                ),
                "stored" => $driver->stored(),
                "flushes" => $manager->flushes,
                "unknown" => $unknown,
                "model as id" => Cfgstore::flagDetails("f", false, $user(42))->error,
            ];'));
    }

    public function testAUserAsTheDefaultAndAFlagThatCannotBeReadThrow(): void
    {
        $this->installPennant();
        $this->store->put('/shop/prod/flags/f', true);
        $this->store->put('/shop/prod/flags/sealed', ['$sealed' => 'v1.k.AAAA.AAAA']);
        $expected = ['InvalidArgumentException', 42, true, true, 'SealedException', 'SealedException'];
        $this->assertSame($expected, $this->shop->run(self::PRELUDE . '
            require_once ' . var_export(__DIR__ . '/../Package/Outcome.php', true) . ';
            return array_map(\Cfgstore\Tests\Package\Outcome::of(...), [
                fn () => Cfgstore::flag("f", 42),
                fn () => Cfgstore::flag("f", 42, null),
                fn () => Cfgstore::flag("f", context: 42),
                fn () => $driver->get("f", 42),
                fn () => Cfgstore::flag("sealed"),
                fn () => $driver->get("sealed", 42),
            ]);'));
    }

    public function testAMorphMapChangesOnlyTheIdsThatWereWrong(): void
    {
        $this->assertSame([
            '7 buyer:7 7 sales_team:7',
            '7 7 staff.user:7 sales_team:7',
            '7 7 Staff.User.user:7 sales_team:7',
            'a.user:7 buyer:7 b.user:7 sales_team:7',
            '7 buyer:7 b.user:7 sales_team:7',
        ], $this->shop->run(<<<'PHP'
            eval('namespace Web; class User extends \Illuminate\Database\Eloquent\Model {}
                class Buyer extends User { function getMorphClass() { return "user"; } }
                namespace Staff; class User extends \Web\User {} class SalesTeam extends User {}');
            $ids = function (array $map, ?string $user = null): string {
                config(['auth.providers.users.model' => $user]);
                Illuminate\Database\Eloquent\Relations\Relation::enforceMorphMap($map, false);
                return implode(' ', array_map(
                    fn ($class) => \Cfgstore\Laravel\Pennant\ModelId::of((new $class())->forceFill(['id' => 7])),
                    ['Web\User', 'Web\Buyer', 'Staff\User', 'Staff\SalesTeam'],
                ));
            };
            return [
                $ids([]),
                $ids(['staff' => 'Staff\User', 'user' => 'Web\User', 'team' => 'Staff\SalesTeam']),
                $ids(['user' => 'Web\User']),
                $ids(['a' => 'Web\User', 'b' => 'Staff\User']),
                $ids(['b' => 'Staff\User'], 'Web\User'),
            ];
            PHP));
    }

    public function testAUnitReadsOneRevisionAlsoWithAnOlderPennant(): void
    {
        $this->installPennant();
        $this->shop->env['OLDER_PENNANT'] = '1';
        $this->store->cfgctl('flag', 'init', '/shop/prod/flags/f', '--on');
        $this->assertSame([[true, true], [true, true], [false, false], ['x', 'x']], $this->shop->run(self::PRELUDE . '
            $read = fn () => [$driver->get("f", null), Cfgstore::flag("f", null) ?? false];
            $send("RequestReceived");
            $seen = [$read()];
            Cfgstore::set("flags/f.state", "DISABLED");
            $seen[] = $read();
            $send("RequestTerminated");
            $seen[] = $read();
            Cfgstore::fake()->putFlag("f", "x");
            return [...$seen, $read()];'));
    }

    public function testAHostWithoutAStoreGivesTheDefault(): void
    {
        $shop = new Shop($this->store->env(autostart: false), '');
        $this->assertSame(['mine', 'GENERAL'], $shop->run('
            event("Laravel\\\\Octane\\\\Events\\\\TaskReceived", [new stdClass()]);
            return [Cfgstore::flag("f", "mine"), Cfgstore::flagDetails("f")->error];'));
    }

    public function testOctanePassesTheRawCookieAsTheSubject(): void
    {
        $this->store->put('/shop/prod/shop/n', 1);
        $this->store->release('/shop/prod/shop/n', 2, 'users:50%');
        $this->shop->env = $this->store->env(settings: 'cfgstore.subject_cookie=visitor');
        [$named, $header, $parsed, $others] = $this->shop->run('
            $read = function (array $cookies, string $header, ?string $subject = null) {
                $request = Illuminate\Http\Request::create("/", cookies: $cookies, server: ["HTTP_COOKIE" => $header]);
                event("Laravel\\\\Octane\\\\Events\\\\RequestReceived", [(object) ["request" => $request]]);
                $subject === null || Cfgstore::setSubject($subject);
                return config("shop.n");
            };
            return [
                array_map(fn ($i) => $read([], "", "a%20$i"), range(1, 30)),
                array_map(fn ($i) => $read([], "xvisitor=1; visitor=a%20$i ; visitor=2"), range(1, 30)),
                array_map(fn ($i) => $read(["visitor" => "a $i"], ""), range(1, 30)),
                [$read([], ""), $read(["visitor" => []], ""), $read([], "visitor=" . str_repeat("x", 4097))],
            ];');
        $this->assertEqualsCanonicalizing([1, 2], array_values(array_unique($named)));
        $this->assertSame([$named, $named, [1, 1, 1]], [$header, $parsed, $others]);
    }

    private function installPennant(): void
    {
        $load = 'require_once ' . var_export(__DIR__ . '/../Foreign/pennant.php', true) . ";\n";
        $provider = 'App\ShopProvider::class,';
        $edits = [
            'bootstrap/framework.php' => $this->shop->read('bootstrap/framework.php') . $load,
            'config/app.php' => str_replace(
                $provider,
                "Laravel\Pennant\PennantServiceProvider::class, $provider",
                $this->shop->read('config/app.php'),
            ),
        ];
        foreach ($edits as $file => $text) {
            file_put_contents("{$this->shop->path}/$file", $text);
        }
    }
}
