<?php
// The preload script. It writes and reads a value, and records the result in a file next to cfgstored.
try {
    $config = new Cfgstore\Client();
    $config->put('preload', ['list' => [1, 2, 3], 'text' => 'some longer text']);
    define('PRELOADED', $config->get('preload'));
    class Preloaded
    {
        const VALUE = PRELOADED;
        public static $static = PRELOADED;
        public $property = PRELOADED;

        public static function read(): array
        {
            static $times = 0;
            $times++;
            return [$times, (new Cfgstore\Client())->get('preload')];
        }
    }
    $output = [posix_getuid(), Preloaded::VALUE, Preloaded::$static, (new Preloaded())->property, Preloaded::read()];
    $output = 'read ' . json_encode($output);
} catch (Cfgstore\Exception\ExceptionInterface $e) {
    $output = get_class($e) . ': ' . $e->getMessage();
}
file_put_contents(dirname(ini_get('cfgstore.cfgstored')) . '/preload.output', $output);
