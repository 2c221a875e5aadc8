<?php

declare(strict_types=1);

namespace Cfgstore\Tests\WordPress;

use Cfgstore\Tests\Support\{Fpm, Php, Process, Response, Scratch, Store};

/** The running example, with php-fpm in front of the same files. */
final class Site
{
    public readonly string $root;
    public readonly Store $store;
    public readonly string $keyring;
    public string $host;
    private Process $example;
    private Fpm $fpm;
    private int $keptRevision;

    public function __construct()
    {
        $this->host = Scratch::address();
        $command = [__DIR__ . '/../../../../examples/wordpress/run.sh', explode(':', $this->host)[1]];
        $this->example = new Process($command, ['TMPDIR' => getenv('CFGSTORE_TEST_DIR')]);
        preg_match('/files are in (.*)/', $this->example->waitFor('A new title'), $match);
        $this->root = $match[1];
        $this->store = new Store(dataDir: dirname($this->root) . '/store');
        $this->keyring = Scratch::folder() . '/keys.json';
        $this->store->cfgctl('--keyring', $this->keyring, 'keys', 'new', '--pattern', '/blog/base/options/secret*');
        // Otherwise WordPress hides notices and deprecations.
        $this->put('constants/WP_DEBUG', true);
        $this->put('constants/WP_DEBUG_DISPLAY', false);
        $this->keep();
        $this->fpm = new Fpm($this->store->env(autostart: false), ['cfgstore.keyring' => $this->keyring]);
    }

    public function put(string $key, mixed $value, string $layer = 'local'): void
    {
        $this->store->put("/blog/$layer/$key", $value);
    }

    /** Makes the store's present state the one that reset() restores. */
    public function keep(): void
    {
        $this->keptRevision = $this->store->client()->refresh();
    }

    /** Undoes a test's changes in the store. */
    public function reset(): void
    {
        $this->store->cfgctl('rollback', '--prefix', '/blog/', '--to', (string) $this->keptRevision);
    }

    /** Requests a page, and fails if PHP reports anything about the package. */
    public function request(string $uri = '/', string $cookies = '', ?array $form = null): Response
    {
        $path = parse_url($uri, PHP_URL_PATH);
        $script = str_ends_with($path, '.php') ? $path : '/index.php';
        $params = ['HTTP_HOST' => $this->host, 'SCRIPT_NAME' => $script, 'HTTP_COOKIE' => $cookies];
        $response = $this->fpm->request($this->root . $script, $uri, $params, $form);
        if (preg_match('#Fatal|bindings/php|cfgstore\.php#', $response->errors)) {
            throw new \RuntimeException("$uri logged: $response->errors");
        }
        return $response;
    }

    /** Runs the body of a function in a request to WordPress, and returns its result. */
    public function evaluate(string $code): mixed
    {
        return $this->request('/' . $this->script("echo json_encode((function () { $code })());"))->json();
    }

    /** Runs code on the command line after WordPress has loaded, as WP-CLI does. */
    public function command(string $code): Process
    {
        $script = $this->script($code, "\$_SERVER['HTTP_HOST'] = '$this->host';");
        return Php::start([$script], $this->store->env(), $this->root);
    }

    /** Returns the cookies of a user who has logged in. */
    public function logIn(string $user): string
    {
        return $this->evaluate(<<<PHP
            [\$id, \$end] = [get_user_by('login', '$user')->ID, time() + 3600];
            \$token = WP_Session_Tokens::get_instance(\$id)->create(\$end);
            return AUTH_COOKIE . '=' . rawurlencode(wp_generate_auth_cookie(\$id, \$end, 'auth', \$token)) . '; '
                . LOGGED_IN_COOKIE . '=' . rawurlencode(wp_generate_auth_cookie(\$id, \$end, 'logged_in', \$token));
            PHP);
    }

    /** Returns the rows of the plugin's page as a browser shows them: the key and the last column, by name. */
    public function listed(string $cookies): array
    {
        $rows = [];
        foreach (self::find($this->request('/wp-admin/tools.php?page=cfgstore', $cookies), '//tr[td[3]]') as $row) {
            [$name, $key, $last] = array_column(iterator_to_array($row->childNodes), 'textContent');
            $rows[$name] = [$key, $last];
        }
        return $rows;
    }

    /** @return list<\DOMElement> */
    public static function find(Response $page, string $xpath): array
    {
        $document = new \DOMDocument();
        $document->loadHTML('<?xml encoding="UTF-8">' . $page->body, LIBXML_NOERROR | LIBXML_NOWARNING);
        return iterator_to_array((new \DOMXPath($document))->query($xpath));
    }

    public function stop(): void
    {
        $this->fpm->stop();
        $this->example->stop();
    }

    private function script(string $code, string $before = ''): string
    {
        $name = 'test-' . bin2hex(random_bytes(4)) . '.php';
        file_put_contents("$this->root/$name", "<?php $before require __DIR__ . '/wp-load.php';\n$code");
        return $name;
    }
}
