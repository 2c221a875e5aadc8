<?php

declare(strict_types=1);

namespace Cfgstore\Tests\WordPress;

final class MultisiteTest extends SiteTestCase
{
    public static function setUpBeforeClass(): void
    {
        parent::setUpBeforeClass();
        // Before WordPress 6.6, the address of a network cannot have a port.
        self::$site->host = 'localhost';
        self::$site->evaluate(<<<'PHP'
            global $wpdb;
            update_option('home', 'http://localhost');
            update_option('siteurl', 'http://localhost');
            define('WP_INSTALLING_NETWORK', true);
            require ABSPATH . 'wp-admin/includes/upgrade.php';
            foreach ($wpdb->tables('ms_global') as $table => $name) {
                $wpdb->$table = $name;
            }
            install_network();
            populate_network(1, 'localhost', 'admin@example.org', 'A network from the database');
            PHP);
        self::$site->put('constants/MULTISITE', true);
        self::$site->put('constants/SUBDOMAIN_INSTALL', false);
        self::$site->evaluate(<<<'PHP'
            wp_insert_site(['domain' => 'localhost', 'path' => '/two/', 'user_id' => 1, 'title' => 'Two']);
            wp_insert_user(['user_login' => 'owner', 'user_pass' => 'x', 'role' => 'administrator']);
            PHP);
        self::$site->keep();
    }

    public function testASiteHasItsOwnOptionsAndTheSharedOnes(): void
    {
        self::$site->put('sites/2/options/blogname', 'The second');
        self::$site->put('sites/2/options/only_two', 'stored');
        $this->assertStringContainsString('<h1>The second</h1>', self::$site->request('/two/')->body);
        $first = ['A blog from the store', '5', true, 'written'];
        $this->assertSame([$first, ['The second', '5', false, 'stored']], self::$site->evaluate(<<<'PHP'
            $read = fn () => [
                get_option('blogname'), get_option('posts_per_page'),
                update_option('only_two', 'written'), get_option('only_two'),
            ];
            switch_to_blog(2);
            $second = $read();
            restore_current_blog();
            return [$read(), $second];
            PHP));
    }

    public function testNetworkOptions(): void
    {
        $code = "return [update_site_option('site_name', 'Written'), get_site_option('site_name')];";
        self::$site->put('network/options/site_name', 'Stored');
        self::$site->put('network/options/upload_space_check_disabled', false);
        $this->assertSame([false, 'Stored'], self::$site->evaluate($code));
        $this->assertSame('0', self::$site->evaluate("return get_site_option('upload_space_check_disabled');"));
        self::$site->reset();
        $this->assertSame([true, 'Written'], self::$site->evaluate($code));
    }

    public function testTheAdministratorOfOneSiteSeesOnlyTheNamesOfItsOptions(): void
    {
        self::$site->put('network/options/site_name', 'Stored');
        self::$site->put('sites/1/options/blogname', 'The first');
        self::$site->put('sites/2/options/only_two', 'stored');
        $this->assertSame([
            'blogname' => ['sites/1/options/blogname', '(hidden)'],
            'posts_per_page' => ['options/posts_per_page', '(hidden)'],
            'show_avatars' => ['options/show_avatars', '(hidden)'],
        ], self::$site->listed(self::$site->logIn('owner')));
        $rows = self::$site->listed(self::$site->logIn('admin'));
        $shown = [$rows['blogname'][1], $rows['site_name'][1], $rows['MULTISITE'][1]];
        $this->assertSame(['"The first"', '"Stored"', 'defined'], $shown);
    }
}
