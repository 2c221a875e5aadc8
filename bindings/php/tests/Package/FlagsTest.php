<?php

declare(strict_types=1);

namespace Cfgstore\Tests\Package;

use Cfgstore\Fake\FakeClient;
use Cfgstore\OpenFeature\Provider;
use Cfgstore\Tests\Support\Php;
use Cfgstore\Tests\Support\Store;
use OpenFeature\interfaces\flags\EvaluationContext;
use PHPUnit\Framework\TestCase;

require_once __DIR__ . '/../Foreign/open-feature.php';

final class FlagsTest extends TestCase
{
    public function testTheFakeSaysThatItEvaluatesNoRulesAndPinsAValue(): void
    {
        $code = <<<'PHP'
            $flag = ['state' => 'ENABLED', 'variants' => ['on' => 'x'], 'targeting' => ['if' => [true, 'on']]];
            $fake = new Cfgstore\Fake\FakeClient(['flags/f' => $flag]);
            $before = $fake->view();
            $fake->putFlag('f', 'pinned');
            try {
                $before->flag('f', 'mine', 42);
            } catch (Cfgstore\Exception\UnsupportedException $error) {
                $refusal = $error->getMessage();
            }
            $details = (array) $before->flagDetails('f', 'mine', 42);
            echo json_encode([$refusal, $fake->flag('f', 'mine', 42), ...$details]);
            PHP;
        foreach ([[], Php::withoutExtension()] as $env) {
            $result = json_decode(Php::code($code, $env)->succeed(), true);
            $this->assertMatchesRegularExpression('/evaluates no rules.*putFlag.*extension/', array_pop($result));
            $this->assertMatchesRegularExpression('/evaluates no rules.*putFlag.*extension/', array_shift($result));
            $this->assertSame(['pinned', 'mine', null, 'ERROR', 'GENERAL'], array_values($result));
        }
    }

    public function testFlagsWithDotsInTheirNamesAreApart(): void
    {
        $fake = new FakeClient();
        $fake->putFlag('shop', true);
        $fake->putFlag('shop.state', false);
        $this->assertSame([true, false], [$fake->flag('shop'), $fake->flag('shop.state', true)]);
    }

    public function testTheProviderResolvesEachType(): void
    {
        $provider = new Provider($fake = new FakeClient());
        $types = ['Boolean' => [true, false], 'String' => ['a', ''], 'Integer' => [1, 0], 'Float' => [1.5, 0.0]];
        foreach ($types + ['Object' => [['a' => 1], []]] as $type => [$value, $default]) {
            $resolve = fn (): array => $provider->{"resolve{$type}Value"}($type, $default)->fields;
            $this->assertSame(['value' => $default, 'reason' => 'ERROR', 'error' => 'FLAG_NOT_FOUND'], $resolve());
            $fake->putFlag($type, $value);
            $this->assertSame(['value' => $value, 'reason' => 'STATIC', 'variant' => 'pinned'], $resolve());
        }
        $this->assertSame('TYPE_MISMATCH', $provider->resolveStringValue('Boolean', '')->fields['error']);
    }

    public function testTheProviderPassesTheIdAndAttributes(): void
    {
        $store = new Store();
        $store->cfgctl('flag', 'init', '/flags/f', '--add-user', '42', '--when', 'account.since >= 2500');
        $provider = new Provider($store->client('/'));
        $since = fn (string $time): array => ['account' => ['since' => new \DateTime("@$time")]];
        $contexts = [['42'], ['7'], [null, ['targetingKey' => 42]], ['7', $since('2.5')], ['7', $since('2.4')]];
        $this->assertSame([true, false, true, true, false], array_map(
            fn (array $one) =>
                $provider->resolveBooleanValue('f', false, new EvaluationContext(...$one))->fields['value'],
            $contexts,
        ));
        $store->stop();
    }
}
