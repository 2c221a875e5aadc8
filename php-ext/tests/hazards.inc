<?php
// No operation on a returned value may change the stored value. Tests include this file in both value modes.
require __DIR__ . '/setup.inc';

$client = client();
$document = ['name' => 'shop', 'list' => [3, 1, 2], 'map' => ['a' => ['b' => ['c' => 'deep']], 'n' => 1], 'empty' => [],
    'text' => 'some longer text', 'utf8' => "gr\u{fc}n", 'class' => 'ArrayObject', 'function' => 'strtoupper'];
$client->put('document', $document);
$client->put('list', [5, 4, [1, 2], 'x']);
$client->put('word', 'word of several letters');
$client->get('document');

function untouched(string $what): void
{
    global $client, $document;
    check($what, $client->get('document') === $document && $client['list'] === [5, 4, [1, 2], 'x']
        && $client->get('word') === 'word of several letters');
}

$a = $client->get('document'); $a['name'] = 'other'; $a[] = 1; unset($a['map']); untouched('write to an element');
$a = $client->get('document'); $a['map']['a']['b']['c'] .= 'er'; $a['list'][] = 4; untouched('write to a nested element');
$a = $client->get('document'); $r = &$a['map']['a']; $r['b'] = 1; $r2 = &$a['list'][0]; $r2 = 9; untouched('references into it');
$a = $client->get('document'); foreach ($a as $k => &$v) { $v = $k; } unset($v); untouched('foreach by reference');
$a = $client->get('document'); foreach ($a['map'] as &$v) { $v = null; } unset($v); untouched('foreach by reference over a nested array');
$a = $client->get('list'); usort($a, fn ($x, $y) => strcmp(json_encode($x), json_encode($y))); shuffle($a); untouched('sort and shuffle');
$a = $client->get('document'); ksort($a); asort($a['list']); untouched('ksort and asort');
$a = $client->get('list'); array_push($a, 1); array_pop($a); array_shift($a); array_unshift($a, 2); array_splice($a, 0, 1); untouched('stack functions');
$a = $client->get('document'); array_walk_recursive($a, function (&$v) { $v = 'w'; }); untouched('array_walk_recursive');
$a = array_merge_recursive($client->get('document'), $client->get('document')); $a['list'][0] = 1; untouched('merge');
$a = [...$client->get('list'), ...$client->get('list')]; $a[0] = 1; ['map' => ['a' => $b]] = $client->get('document'); $b['x'] = 1; untouched('spread and destructuring');
$a = $client->get('document'); end($a); next($a); reset($a); current($a); each_pointer($a); untouched('internal pointer');
function each_pointer(array $a) { while (key($a) !== null) { next($a); } }
extract($client->get('document')); $name .= 'x'; $list[] = 1; untouched('extract');
$s = $client->get('word'); $s[0] = 'W'; $s .= '!'; $s2 = $client->get('word'); @$s2++; $r = &$s2; $r = 'x'; untouched('write to a string');
$s = $client->get('document')['text']; $t = ucfirst(strrev($s)); settype($s, 'array'); $s[0] .= '1'; untouched('string functions');
function holder() { static $kept; return $kept ??= $GLOBALS['client']->get('document'); } holder(); holder()['name']; untouched('static variable');
class Keeper { public static $value; public array $typed; public readonly array $fixed; }
Keeper::$value = $client->get('document'); Keeper::$value['name'] = 'kept'; $k = new Keeper; $k->typed = $client->get('list'); $k->typed[] = 1; untouched('properties');
$GLOBALS['global'] = $client->get('document'); $GLOBALS['global']['x'] = 1; untouched('globals');
define('STORED', $client->get('document')); $a = STORED; $a['x'] = 1; check('constant', STORED === $document); untouched('constants');
function numbers() { foreach ($GLOBALS['client']->get('list') as $i => $x) { $got = yield $i => $x; } return $GLOBALS['client']->get('list'); }
$g = numbers(); foreach ($g as $x) { if ($x === 4) break; } $g = numbers(); iterator_to_array($g); $a = $g->getReturn(); $a[] = 1; untouched('generator');
check('serialize', unserialize(serialize($client->get('document'))) === $document);
check('json_encode', json_encode($client->get('document')) === json_encode($document));
check('var_export', eval('return ' . var_export($client->get('document'), true) . ';') === $document);
check('print_r and var_dump', print_r($client->get('document'), true) === print_r($document, true) && dumped($client->get('document')) === dumped($document));
function dumped($v) { ob_start(); debug_zval_refcount($v); return ob_get_clean(); }
function debug_zval_refcount($v) { var_dump($v); }
check('count, in_array, array_keys', count($client->get('document')) === count($document) && in_array('shop', $client->get('document'), true)
    && array_keys($client->get('document')) === array_keys($document));
check('comparison', $client->get('document') == $document && ($client->get("document") <=> $document) === 0);
$class = $client->get('document')['class']; $object = new $class([1]); $function = $client->get('document')['function'];
check('as class and function name', $object instanceof ArrayObject && $function('a') === 'A' && call_user_func($function, 'b') === 'B');
$o = (object) $client->get('document'); $o->name = 'x'; $o->map['n'] = 2; untouched('cast to object');
$o = new ArrayObject($client->get('document')); $o['name'] = 'x'; foreach ($o as $k => $v) { $o[$k] = 1; } untouched('ArrayObject');
$it = new RecursiveIteratorIterator(new RecursiveArrayIterator($client->get('document'))); foreach ($it as $v); untouched('iterators');
$keyed = []; foreach ($client->get('document') as $k => $v) { $keyed[$k] = 1; $keyed[$client->get('word')] = 2; } unset($keyed['name']); untouched('its keys as keys');
check('regular expressions', preg_match('/gr.n/u', $client->get('document')['utf8']) === 1 && preg_split('//u', $client->get('document')['utf8'])[3] === "\u{fc}");
ini_set('user_agent', $client->get('word')); putenv('CFG_WORD=' . $client->get('word')); setlocale(LC_ALL, 'C'); ini_restore('user_agent'); untouched('settings');
$cycle = $client->get('document'); $cycle['self'] = &$cycle; unset($cycle); gc_collect_cycles(); untouched('cycles');
$closure = fn () => $client->get('document')['map']; $bound = $closure(); $bound['a'] = 1; untouched('closures');
function by_value(array $a) { $a['name'] = 1; return $a; } function by_reference(array &$a) { $a['name'] = 1; } by_value($client->get('document'));
$a = $client->get('document'); by_reference($a); untouched('arguments');
$weak = []; for ($i = 0; $i < 1000; $i++) { $weak[] = $client->get('document'); } $weak[500]['name'] = 'x'; unset($weak); untouched('many holders');
check('read in a destructor', (function () use ($client) { $GLOBALS['late'] = new class($client) {
    function __construct(public $c) {} function __destruct() { echo $this->c->get('word'), " in a destructor\n"; } }; return true; })());
register_shutdown_function(function () use ($client) { echo $client->get('word'), " in a shutdown function\n"; });
ob_start(fn ($text) => $text . "[{$client->get('word')} in an output handler]\n");

// In-place modification must throw.
echo failure(function () use ($client) { $client['document']['name'] = 'x'; }), "\n";
echo failure(function () use ($client) { $client['list'][] = 'x'; }), "\n";
echo failure(function () use ($client) { unset($client['document']['name']); }), "\n";
echo failure(function () use ($client) { foreach ($client['list'] as &$x); }), "\n";
echo failure(function () use ($client) { sort($client['list']); }), "\n";
echo failure(function () use ($client) { $r = &$client['list']; }), "\n";
echo failure(function () use ($client) { $client['list']++; }), "\n";
echo failure(function () use ($client) { $client[] = 1; }), "\n";
echo failure(function () use ($client) { $client[1.5]; }), "\n";
untouched('refusals');
$client['counter'] = 1; $client['counter'] += 2; $client['counter'] += 1; $client['word2'] = 'a'; $client['word2'] .= 'b'; $client['unset'] ??= 'set';
check('compound assignment', $client['counter'] === 4 && $client['word2'] === 'ab' && $client['unset'] === 'set');
$client['nothing'] = null; $client[12] = 'number';
check('isset and empty', isset($client['word']) && !isset($client['nothing']) && !isset($client['absent']) && empty($client['absent'])
    && empty($client['nothing']) && isset($client['document']['map']['a']) && !isset($client['document']['map']['z']) && ($client['absent']['x'] ?? 'd') === 'd'
    && $client->offsetExists('word') && !$client->offsetExists('absent') && $client->offsetGet('word') === 'word of several letters' && $client['12'] === 'number');
unset($client['word2'], $client['never was']);
check('unset', !$client->has('word2'));
untouched('the end');
