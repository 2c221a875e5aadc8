<?php
// Typed reads check the type of a value, and paths select a value inside a document.

$config = new Cfgstore\Client(prefix: '/examples/typed/');
$config->put('database', ['host' => 'db1', 'port' => 5432, 'timeout' => 2, 'tls' => true, 'replicas' => [['host' => 'db2'], ['host' => 'db3']]]);

echo $config->getString('database.host'), ':', $config->getInt('database.port'), "\n";   // paths into a document
echo $config->getFloat('database.timeout'), "\n";       // converts an int; this is the only conversion
var_dump($config->getBool('database.tls'));
print_r($config->getArray('database.replicas'));        // the array is not copied
echo $config->get('database.replicas.1.host'), "\n";    // a list item; get(), has() and [] also accept paths
echo $config->getInt('database.pool', 10), "\n";        // with a default for a missing value

try {
    $config->getInt('database.host');
} catch (Cfgstore\Exception\TypeException $e) {
    echo $e->getMessage(), "\n";                        // key, path and both types, never the value
}

$config->put('page.html', ['title' => 'Home']);         // names of keys may have dots
echo $config->getString('page.html.title'), "\n";       // the longest matching key is used
$config->put('hosts', ['db1.example' => ['weight' => 3]]);
echo $config->getInt('hosts.db1\.example.weight'), "\n"; // \. is a literal dot

$payment = $config->withPrefix('payment/');             // a client for one component's keys
$payment->put('limits', ['max' => 2000]);
echo $payment->getInt('limits.max'), ' ', $config->getInt('payment/limits.max'), "\n";
