<?php

declare(strict_types=1);

namespace Cfgstore\Tests\Laravel;

use Cfgstore\Tests\Support\Scratch;

final class ImportTest extends ShopTestCase
{
    public function testShowsTheDifferenceAndWritesOnlyAfterConsent(): void
    {
        $this->store->cfgctl('put', '/shop/prod/shop', '{"theme": {"colour": "red"}, "extra": {}}');
        $client = $this->store->client('/shop/prod/');
        $revision = $client->sync();
        $difference = $this->shop->artisan('cfgstore:import', 'shop', '--dry-run');
        $this->assertSame([
            'The keys are written below "/shop/prod/".',
            '~ shop.theme.colour = "blue" (was "red")', '+ shop.theme.font = "serif"',
            '+ shop.payment.currency = "EUR"',
            '! shop.payment.api_key is left out: it looks like a secret', 'Nothing was written.',
        ], explode("\n", trim($difference)));
        $this->assertSame(1, $this->shop->start('cfgstore:import', 'shop', '--no-interaction')->wait());
        $this->assertSame(1, $this->shop->start('cfgstore:import', 'shop', 'typo', '--force')->wait());
        $this->assertSame(1, $this->answer('no', fn () => null));
        $this->assertSame($revision, $client->sync());

        $this->assertSame(0, $this->answer('yes', fn () => null));
        $client->sync();
        $this->assertSame(
            '{"theme":{"colour":"blue","font":"serif"},"extra":{},"payment":{"currency":"EUR"}}',
            $client->getBytes('shop'),
        );
        $this->assertStringContainsString('nothing to change', $this->shop->artisan('cfgstore:import', 'shop'));
    }

    public function testAChangeDuringTheQuestionIsNotOverwritten(): void
    {
        $this->assertSame(1, $this->answer('yes', fn () => $this->store->put('/shop/prod/shop', 'theirs')));
        $this->assertSame('theirs', $this->store->client()->get('/shop/prod/shop'));
    }

    public function testLeavesOutWhatDoesNotBelongInTheStoreAndKeepsTextAsText(): void
    {
        $this->store->put('/shop/prod/odd/shadowed', 2);
        $this->store->put('/shop/prod/shop/payment/api_key', 'hunter0');
        $this->shop->writeConfig('odd', '[
            "closure" => fn () => 1, "list" => [1, new stdClass()], "bytes" => "\xff", "infinite" => INF,
            "path" => storage_path("x"), "shadowed" => 1, "float" => 1.0, "empty" => [], "a.b" => 1,
            "\e[2J" => "<error>\e]0;x\x07\u{9b}\u{202e}\x7f</error>",
            "dbPassword" => "hunter1", "url" => "mysql://u:hunter2@localhost", "servers" => [["token" => "hunter3"]],
        ]');
        $before = $this->shop->run('return array_map(config(...), ["app", "cache", "queue", "view", "widget"]);');
        $output = $this->shop->artisan('cfgstore:import', '--force');
        $text = 'odd.\u001b[2J = "<error>\u001b]0;x\u0007\u009b\u202e\u007f</error>"';
        $this->assertStringContainsString($text, $output);
        $this->assertStringNotContainsString('hunter', $output);
        $client = $this->store->client('/shop/prod/');
        $client->sync();
        $this->assertSame(['float' => 1.0, 'a.b' => 1], array_slice($client->get('odd'), 0, -1));
        $this->assertFalse($client->has('cfgstore') || $client->has('copy') || $client->has('app.providers'));
        $after = $this->shop->run('return array_map(config(...), ["app", "cache", "queue", "view", "widget"]);');
        $this->assertSame($before, $after);

        $output = $this->shop->artisan('cfgstore:import', 'odd', '--force', '--with-secrets');
        $this->assertStringContainsString('+ odd.dbPassword = [hidden]', $output);
        $this->assertStringNotContainsString('hunter', $output);
        $client->sync();
        $this->assertSame('hunter1', $client->get('odd.dbPassword'));
    }

    public function testAStoredEmptyListThatHidesAMapIsLoggedOnceWithACommandThatRemovesIt(): void
    {
        $shop = new Shop($this->shop->env, 'CFGSTORE_LAYERS=/shop/prod/,/shop/base/');
        $file = ['a.b' => ['options' => [1009 => 'ca.pem']], 'key' => ['x' => 1], 'map' => ['x' => 1], 'none' => []];
        $shop->writeConfig('db', var_export($file, true));
        $this->store->cfgctl('put', '/shop/base/db', '{"a.b": {"options": []}, "map": {}, "none": []}');
        $this->store->cfgctl('put', '/shop/prod/db/key', '[]');
        // The logger itself reads this section.
        $this->store->cfgctl('put', '/shop/prod/logging/unused', '[]');
        $logging = str_replace('return [', 'return ["unused" => ["x" => 1],', $shop->read('config/logging.php'));
        file_put_contents("$shop->path/config/logging.php", $logging);
        $this->assertSame([[], []], [$shop->config('db.key'), $shop->config('db')['a.b']['options']]);

        preg_match_all("/cfgctl unset '(.*)'/", $shop->read('storage/logs/laravel.log'), $found);
        $expected = ['/shop/base/db.a\.b.options', '/shop/prod/db/key', '/shop/prod/logging/unused'];
        $this->assertEqualsCanonicalizing($expected, $found[1]);
        foreach ($found[1] as $path) {
            $this->store->cfgctl('unset', $path);
        }
        $this->store->client()->sync();
        $this->assertSame($file, $shop->config('db'));
    }

    public function testLeavesOutSecretsOfManyFormsAndNulls(): void
    {
        $this->shop->writeConfig('odd', var_export([
            'headers' => ['Authorization' => 'hunter'], 'password_hash' => 'hunter', 'smtppassword' => 'hunter',
            'accesstoken' => 'hunter', 'token_v2' => 'hunter', 'key2' => 'hunter', 'a' => 'Bearer hunter',
            'b' => 'https://example.org/?x=1&access_token=hunter', 'c' => 'https://example.org/api/webhooks/1/hunter',
            'd' => 'https://hooks.example.org/services/hunter', 'e' => 'host=db;Password=hunter', 'unset' => null,
            'keyboard' => 'https://example.org/?page=2', 'plan' => 'Basic plan',
        ], true));
        $this->assertStringNotContainsString('hunter', $this->shop->artisan('cfgstore:import', 'odd', '--force'));
        ($client = $this->store->client('/shop/prod/'))->sync();
        $this->assertSame(['keyboard', 'plan'], array_keys($client->get('odd')));
    }

    public function testShowsNoValueOfASealedDocumentAndDoesNotCopyItFromALayer(): void
    {
        $ini = Scratch::folder();
        $this->shop->env['PHP_INI_SCAN_DIR'] .= ":$ini";
        file_put_contents("$ini/keyring.ini", "cfgstore.keyring=$ini/keys\n");
        $this->store->cfgctl('--keyring', "$ini/keys", 'keys', 'new', '--pattern', '/shop/prod/*');
        $document = '{"theme": "hunter1", "payment": {"currency": "hunter2"}}';
        $this->store->cfgctl('--keyring', "$ini/keys", 'put', '/shop/prod/shop', $document);

        $layered = new Shop($this->shop->env, 'CFGSTORE_LAYERS=/shop/web1/,/shop/prod/');
        $this->assertSame(1, ($command = $layered->start('cfgstore:import', 'shop', '--force'))->wait());
        $this->assertStringContainsString('sealed in a later layer', $command->output());

        $output = $this->shop->artisan('cfgstore:import', 'shop', '--force');
        $this->assertStringContainsString('- shop.theme = [hidden]', $output);
        $this->assertStringContainsString('~ shop.payment.currency = [hidden] (was [hidden])', $output);
        $this->assertDoesNotMatchRegularExpression('/hunter|blue/', $output . $command->output());
        ($client = $this->store->client())->sync();
        $this->assertStringStartsWith('{"$sealed":', $client->getBytes('/shop/prod/shop'));
    }

    public function testACopyFromALaterLayerKeepsItsEmptyMaps(): void
    {
        $this->store->cfgctl('put', '/shop/base/shop', '{"map":{},"list":[]}');
        $layered = new Shop($this->shop->env, 'CFGSTORE_LAYERS=/shop/prod/,/shop/base/');
        $layered->artisan('cfgstore:import', 'shop', '--force');
        $this->assertStringStartsWith('{"map":{},"list":[],', $this->store->client()->getBytes('/shop/prod/shop'));
    }

    public function testRefusesToDamageAStoredDocument(): void
    {
        $client = $this->store->client('/shop/prod/');
        foreach (['{"id":123456789012345678901234567890}', 'plain text', '{"$sealed":"v1.x"}'] as $document) {
            $revision = $client->putBytes('shop', $document);
            $this->assertSame(1, ($command = $this->shop->start('cfgstore:import', '--force'))->wait());
            $this->assertMatchesRegularExpression('/Nothing was written. The key shop |is sealed/', $command->output());
            $this->assertSame($revision, $client->sync());
        }
        $client->delete('shop');
        $client->put('shop', ['theme' => 'dark']);
        $output = $this->shop->artisan('cfgstore:import', '--dry-run');
        $this->assertStringContainsString('- shop.theme = "dark"', $output);
    }

    public function testWritesMoreThanOneTransactionHolds(): void
    {
        for ($i = 0; $i < 130; $i++) {
            $this->shop->writeConfig($names[] = "many$i", "['n' => $i]");
        }
        $output = $this->shop->artisan('cfgstore:import', '--force', ...$names);
        $this->assertStringContainsString('2 transactions', $output);
        $this->assertCount(130, $this->store->client('/shop/prod/')->all());
    }

    private function answer(string $answer, callable $meanwhile): int
    {
        $this->shop->env['SHELL_INTERACTIVE'] = '1';
        $command = $this->shop->start('cfgstore:import', 'shop');
        $command->waitFor('Write 1 key(s)?');
        $meanwhile();
        $command->write("$answer\n");
        return $command->wait();
    }
}
