<?php

declare(strict_types=1);

namespace Cfgstore\Tests\Package;

use Cfgstore\Client;
use Cfgstore\ClientInterface;
use Cfgstore\ExtendedClientInterface;
use Cfgstore\Fake\FakeClient;
use Cfgstore\LockRunnerInterface;
use Cfgstore\ValueWatchFactoryInterface;
use PHPUnit\Framework\TestCase;

final class InterfacesTest extends TestCase
{
    /** The public methods that are in no interface, by the reason. */
    private const LEFT_OUT = [
        'administration, which needs a real store' => [
            'Client' => 'history rollback previewRollback diff blame setRetention removeRetention retention
                bindSchema bindSealed unbindSchema schemas checkSchema checkValue
                changeSet changeSets protect unprotect protection
                setNotification removeNotification notifications deadLetters retryDeadLetters call',
            'Transaction' => 'propose',
        ],
        "diagnosis of a host's agent, which the fake does not have" => ['Client' => 'status'],
        'controls for tests' => ['FakeClient' => 'fromDirectory advance now putFlag'],
        'internal to the package' => ['Client' => 'tryIncrement', 'View' => 'section keys'],
        'internal to the fake' => [
            'FakeLock' => 'bindToCaller', 'FakeTransaction' => 'write commitTo', 'FakeSubscription' => 'end',
        ],
    ];

    public function testEveryPublicMethodIsInAnInterfaceOrHasAReason(): void
    {
        $expected = [];
        foreach (self::LEFT_OUT as $classes) {
            foreach ($classes as $class => $methods) {
                array_push($expected, ...preg_filter('/^/', "$class::", preg_split('/\s+/', $methods)));
            }
        }
        $this->assertEqualsCanonicalizing($expected, array_unique([
            ...self::missing(Client::class, ClientInterface::class),
            ...self::missing(FakeClient::class, ClientInterface::class),
        ]));
    }

    public function testTheOtherNamesOfTheClientAddNothing(): void
    {
        $names = [ExtendedClientInterface::class, ValueWatchFactoryInterface::class, LockRunnerInterface::class];
        foreach ($names as $name) {
            $this->assertTrue(is_a($name, ClientInterface::class, true));
            $this->assertTrue(is_a(Client::class, $name, true) && is_a(FakeClient::class, $name, true));
            $this->assertEqualsCanonicalizing(get_class_methods(ClientInterface::class), get_class_methods($name));
        }
    }

    /** Returns the methods of a class, and of the objects that it returns, that a caller of the types cannot see. */
    private static function missing(string $class, string ...$types): array
    {
        foreach ($types as $type) {
            self::assertTrue(is_a($class, $type, true), "$class is no $type");
        }
        $missing = [];
        foreach (preg_grep('/^__/', get_class_methods($class), PREG_GREP_INVERT) as $method) {
            $hasMethod = static fn (string $type): bool => interface_exists($type) && method_exists($type, $method);
            $declared = current(array_filter($types, $hasMethod));
            if ($declared === false) {
                $missing[] = (new \ReflectionClass($class))->getShortName() . "::$method";
                continue;
            }
            $result = self::result($class, $method);
            if ($result === $class) {
                self::assertContains(self::result($declared, $method), [$declared, 'static']);
            } elseif (class_exists($result) && $declaredResult = self::result($declared, $method)) {
                array_push($missing, ...self::missing($result, $declaredResult));
            }
        }
        return $missing;
    }

    private static function result(string $class, string $method): string
    {
        return ltrim((string) (new \ReflectionMethod($class, $method))->getReturnType(), '?');
    }
}
