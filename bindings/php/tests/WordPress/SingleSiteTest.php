<?php

declare(strict_types=1);

namespace Cfgstore\Tests\WordPress;

use Cfgstore\Tests\Support\Wait;

final class SingleSiteTest extends SiteTestCase
{
    public function testTheExampleServesItsPage(): void
    {
        $page = Wait::until('the example', fn () => @file_get_contents('http://' . self::$site->host . '/'));
        $this->assertStringContainsString('<h1>A blog from the store</h1>', $page);
        $this->assertStringContainsString('Hello world!', $page);
    }

    public function testAChangeShowsAtTheNextRequest(): void
    {
        $this->assertTitle('A blog from the store');
        self::$site->put('options/blogname', 'Changed');
        $this->assertTitle('Changed');
        self::$site->put('options/blogname', null);
        $this->assertTitle('My Site');
        self::$site->store->cfgctl('del', '/blog/local/options/blogname');
        $this->assertTitle('A blog from the store');

        foreach ([3, [false, 'x']] as $value) {
            self::$site->put('constants/BLOG_LIMIT', $value);
            $this->assertSame($value, self::$site->evaluate('return BLOG_LIMIT;'));
        }
    }

    public function testPagesAreServedWhileTheStoreIsDown(): void
    {
        self::$site->put('options/blogname', 'The last value');
        self::$site->store->stop();
        $this->assertTitle('The last value');
        $this->assertSame('"The last value"', self::$site->listed(self::$site->logIn('admin'))['blogname'][1]);
        $this->assertFileDoesNotExist(self::$site->store->dataDir . '/cfgstore.sock');
    }

    public function testOptionsLookLikeThoseOfTheDatabase(): void
    {
        $cases = [
            'show_avatars' => [false, '0'], 'blog_public' => [true, '1'], 'posts_per_page' => [7, '7'],
            'date_format' => ['', ''], 'ratio' => [1.5, '1.5'], '404' => ['a number', 'a number'], 'none' => [[], []],
            'shop.cart' => [['open' => false, 'limit' => 3], ['open' => false, 'limit' => 3]],
            'serialized' => ['O:8:"stdClass":0:{}', 'O:8:"stdClass":0:{}'], 'tag_base' => ['topics/', 'topics'],
            'blogdescription' => ["<b>Tom's</b> &amp; &", '&lt;b&gt;Tom&#039;s&lt;/b&gt; &amp; &amp;'],
        ];
        foreach ($cases as $name => [$stored]) {
            self::$site->put("options/$name", $stored);
        }
        $names = var_export(array_keys($cases), true);
        $this->assertSame(array_column($cases, 1), self::$site->evaluate("return array_map('get_option', $names);"));
    }

    public function testTheFiltersOfOtherPluginsStillApply(): void
    {
        $this->assertSame(['A BLOG FROM THE STORE', 'A preview', false, false], self::$site->evaluate(<<<'PHP'
            add_filter('option_blogname', 'strtoupper');
            $filtered = get_option('blogname');
            add_filter('pre_option_blogname', fn () => 'A preview');
            return [$filtered, get_option('blogname'), has_filter('pre_option'), has_filter('pre_option_admin_email')];
            PHP));
    }

    public function testARequestStaysAtItsRevisionAfterItsOwnWrite(): void
    {
        $this->assertSame(['5', '5'], self::$site->evaluate(<<<'PHP'
            $config = Cfgstore\WordPress\Config::current();
            $config->client->put('options/posts_per_page', 9);
            return [get_option('posts_per_page'), $config->job(fn () => get_option('posts_per_page'))];
            PHP));
        $this->assertSame('9', self::$site->evaluate("return get_option('posts_per_page');"));
    }

    public function testUpdateOptionReportsThatItChangedNothing(): void
    {
        $this->assertSame([false, true, ['blogname'], 'My Site'], self::$site->evaluate(<<<'PHP'
            $refused = [];
            add_action('cfgstore_option_refused', function ($name) use (&$refused) { $refused[] = $name; });
            $results = [update_option('blogname', 'Lost'), update_option('uncontrolled', 'Kept')];
            return [...$results, $refused, wp_load_alloptions(true)['blogname']];
            PHP));
    }

    public function testASettingsFormNamesTheRefusedChangesOnce(): void
    {
        $admin = self::$site->logIn('admin');
        self::$site->put('options/rss_use_excerpt', false);
        self::$site->put('options/posts_per_rss', 4);
        $page = self::$site->request('/wp-admin/options-reading.php', $admin);
        $form = ['option_page' => 'reading', 'action' => 'update', 'show_on_front' => 'posts', 'blog_public' => '1'];
        $form += ['posts_per_page' => '20', 'posts_per_rss' => '4'];
        $form['_wpnonce'] = Site::find($page, '//input[@name="_wpnonce"]')[0]->getAttribute('value');
        $this->assertSame(302, self::$site->request('/wp-admin/options.php', $admin, $form)->status);

        $page = self::$site->request('/wp-admin/options-reading.php', $admin);
        $this->assertStringContainsString('cfgstore controls them: <code>posts_per_page</code>.', $page->body);
        $this->assertSame('5', Site::find($page, '//input[@name="posts_per_page"]')[0]->getAttribute('value'));
        $this->assertSame('1', self::$site->evaluate("return get_option('blog_public');"));
        $page = self::$site->request('/wp-admin/options-reading.php', $admin);
        $this->assertStringNotContainsString('cfgstore controls', $page->body);
    }

    public function testThePageListsTextAsTextAndHidesSecrets(): void
    {
        $name = '<i>a\\b</i>&lt;';
        self::$site->put("options/$name", '<script>é</script>');
        self::$site->put('options/long', str_repeat('é', 600));
        self::$site->put('constants/API_TOKEN', 'plain-token');
        self::$site->put('constants/A::B', 1);
        self::$site->put('constants/ABSPATH', '/nowhere/');
        $sealed = ['--keyring', self::$site->keyring, 'put', '/blog/base/options/secret_mail', '{"pw": "sealed-word"}'];
        self::$site->store->cfgctl(...$sealed);
        $this->assertSame(['pw' => 'sealed-word'], self::$site->evaluate(<<<PHP
            wp_set_current_user(1);
            update_option('$name', 'x');
            return get_option('secret_mail');
            PHP));

        $admin = self::$site->logIn('admin');
        $page = self::$site->request('/wp-admin/tools.php?page=cfgstore', $admin);
        $this->assertSame($name, Site::find($page, '//div[@class="notice notice-warning"]//code')[0]->textContent);
        $this->assertDoesNotMatchRegularExpression('/sealed-word|plain-token|database\.sock/', $page->body);
        $rows = self::$site->listed($admin);
        $this->assertSame(["options/$name", '"<script>é</script>"'], $rows[$name]);
        $this->assertSame('"' . str_repeat('é', 499) . '…', $rows['long'][1]);
        $this->assertSame('false', $rows['show_avatars'][1]);
        $this->assertSame('(sealed)', $rows['secret_mail'][1]);
        $this->assertSame(['constants/API_TOKEN', 'defined'], $rows['API_TOKEN']);
        $this->assertSame('ignored: this is not the name of a constant', $rows['A::B'][1]);
        $this->assertSame('ignored: it was defined before', $rows['ABSPATH'][1]);
    }

    public function testOnlyAdministratorsSeeThePage(): void
    {
        self::$site->evaluate("wp_insert_user(['user_login' => 'ed', 'user_pass' => 'x', 'role' => 'editor']);");
        $uri = '/wp-admin/tools.php?page=cfgstore';
        $this->assertSame(403, self::$site->request($uri, self::$site->logIn('ed'))->status);
        $this->assertContains(self::$site->request($uri)->status, [302, 403]);
    }

    public function testThePluginSaysWhatWpConfigLacks(): void
    {
        $file = self::$site->root . '/wp-config.php';
        $original = file_get_contents($file);
        $constants = self::$site->evaluate("return Cfgstore\WordPress\Config::current()->section('constants/');");
        file_put_contents($file, '<?php foreach (' . var_export($constants, true) . ' as $n => $v) define($n, $v);'
            . '$table_prefix = "wp_"; require ABSPATH . "wp-settings.php";');
        try {
            $output = self::$site->command(<<<'PHP'
                wp_set_current_user(1);
                do_action('all_admin_notices');
                bloginfo('name');
                PHP)->succeed();
        } finally {
            file_put_contents($file, $original);
        }
        $this->assertMatchesRegularExpression('/Config::load.* to wp-config.php.*My Site$/', $output);
    }

    public function testALoopFollowsTheStoreButAJobDoesNot(): void
    {
        $loop = self::$site->command(<<<'PHP'
            $config = Cfgstore\WordPress\Config::current();
            function step(string $name): void {
                echo get_option('added', '-'), get_option('posts_per_page'), " $name\n";
                fgets(STDIN);
            }
            step('a');
            step('b');
            try {
                $config->job(function () use ($config) {
                    step('c');
                    $GLOBALS['forgotten'] = $config->client->lock('report');
                    $config->job(fn () => step('d'));
                    step('e');
                    throw new LogicException();
                });
            } catch (LogicException) {
                step($forgotten->isHeld() ? 'held' : 'f');
            }
            PHP);
        foreach (['a', 'b', 'c', 'd', 'e'] as $number => $step) {
            $loop->waitFor(" $step\n");
            self::$site->put('options/added', $step);
            self::$site->put('options/posts_per_page', $number);
            $loop->write("\n");
        }
        $this->assertSame("-5 a\na0 b\nb1 c\nb1 d\nb1 e\ne4 f\n", $loop->succeed());
    }

    public function testOnlyRequestsAndJobsReadACandidate(): void
    {
        $store = self::$site->store;
        $release = $store->release('/blog/local/options/tried', 'new', '100%');
        try {
            $this->assertSame('new', self::$site->evaluate('return get_option("tried");'));
            $loop = self::$site->command(<<<'PHP'
                $read = fn () => get_option('tried', 'none');
                echo $read(), ' ', Cfgstore\WordPress\Config::current()->job($read), ' ', $read();
                PHP);
            $this->assertSame('none new none', $loop->succeed());
            $this->assertSame(0, $store->failures($release, requests: 2));
        } finally {
            $store->client()->changeSet($release)->withdraw();
        }
    }

    public function testEachCronEventOnTheCommandLineHasOneRevision(): void
    {
        $cron = self::$site->command(<<<'PHP'
            _set_cron_array([]);
            wp_schedule_single_event(time() - 2, 'report', [1]);
            wp_schedule_single_event(time() - 1, 'report', [2]);
            add_action('report', function (int $number) {
                echo get_option('posts_per_page'), " in $number\n";
                fgets(STDIN);
                echo get_option('posts_per_page'), " still\n";
            });
            require 'wp-cron.php';
            PHP);
        foreach ([1, 2] as $number) {
            $cron->waitFor("in $number");
            self::$site->put('options/posts_per_page', $number);
            $cron->write("\n");
        }
        $this->assertSame("5 in 1\n5 still\n1 in 2\n1 still\n", $cron->succeed());
    }

    private function assertTitle(string $title): void
    {
        $this->assertStringContainsString("<h1>$title</h1>", self::$site->request()->body);
    }
}
