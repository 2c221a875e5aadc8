<?php

declare(strict_types=1);

namespace Cfgstore\Tests\Symfony;

use Cfgstore\Tests\Support\Fpm;
use Cfgstore\Tests\Support\Scratch;

final class ProfilerTest extends ShopTestCase
{
    public function testThePanelShowsTheRevisionAndNamesButNoValue(): void
    {
        $var = Scratch::folder();
        $fpm = $this->shopWith(['APP_ENV' => 'dev', 'APP_VAR_DIR' => $var])->fpm();
        $revision = self::$host->client()->sync();
        $token = self::profile($fpm, '/probe/secrets');
        self::$host->put('/shop/prod/n', 2);

        $panel = self::panel($fpm, $token);
        $this->assertStringContainsString("id=\"cfgstore-revision\">$revision<", $panel);
        $this->assertStringContainsString('<td>database.password</td><td>2</td>', $panel);
        $this->assertStringContainsString('<td>payment/*</td><td>1</td>', $panel);
        $this->assertStringContainsString('<td>&lt;script&gt;x&lt;/script&gt;</td>', $panel);
        $toolbar = $fpm->request(Shop::MAIN, "/_wdt/$token")->body;
        $this->assertStringContainsString("<b>Revision</b> <span>$revision</span>", $toolbar);

        $stored = gzdecode(file_get_contents(glob("$var/dev/profiler/*/*/$token")[0]));
        $this->assertStringContainsString('database.password', $stored);
        foreach ([Shop::PASSWORD, 'a-secret-default'] as $secret) {
            $this->assertStringNotContainsString($secret, $panel . $toolbar . $stored);
        }

        $this->assertStringContainsString('read nothing', self::panel($fpm, self::profile($fpm, '/plain')));
        $this->assertStringContainsString('omits 5 reads', self::panel($fpm, self::profile($fpm, '/probe/many')));
    }

    private static function profile(Fpm $fpm, string $path): string
    {
        return $fpm->request(Shop::MAIN, $path)->headers['x-debug-token'][0];
    }

    /** The pool has one worker, so it has saved the profile before it takes this request. */
    private static function panel(Fpm $fpm, string $token): string
    {
        $response = $fpm->request(Shop::MAIN, "/_profiler/$token?panel=cfgstore");
        self::assertSame(200, $response->status, $response->errors);

        return $response->body;
    }
}
