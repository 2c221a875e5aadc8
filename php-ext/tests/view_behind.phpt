--TEST--
A view that writes and locks have left behind keeps its revision, and decodes no unchanged value again
--INI--
cfgstore.data_dir=${CFGSTORE_TEST_DIR}/view_behind
--FILE--
<?php

require __DIR__ . '/setup.inc';

$client = new Cfgstore\Client();
$flag = ['state' => 'ENABLED', 'variants' => ['on' => true], 'defaultVariant' => 'on'];
$client->transaction()->put('shop/a', ['n' => 1])->put('shop/b', [2])->put('flags/on', $flag)->commit();
echo php('
    $c = new Cfgstore\Client();
    for ($n = 0; $n < 20; $n++) {
        $c->beginRequest();
        $view = $c->view();
        $n % 2 ? $c->put("other", $n) : $c->delete("other");
        $c->lock("job")->release();
        $c->has("nothing");
        $seen[json_encode([$view->get("shop/a.n"), $view->tree("shop/"), $view->flag("on")])] = true;
        $c->endRequest();
    }
    echo implode("|", array_keys($seen)), "\n";
', ['cfgstore.client_name' => 'behind']);
await('the metrics', fn () => pool_counter('behind', 'requests') === 20);
echo pool_counter('behind', 'decodes'), " values were decoded\n";

mt_srand(1);
[$model, $views, $wrong] = [[], [], 0];
for ($n = 0; $n < 300; $n++) {
    $key = ['list/a', 'list/b', "list/\xff", 'other', 'other'][mt_rand(0, 4)];
    $model[$key] = mt_rand(0, 2) ? [$n] : null;
    $model[$key] ? $client->put($key, $model[$key]) : $client->delete($key);
    ksort($model);
    $views[mt_rand(0, 3)] = [$client->view(), $listed = array_filter(['other' => null] + $model)];
    foreach ([[$client, $listed], ...$views] as [$view, $expected]) {
        $wrong += $view->all('list/') !== $expected || $view->get('list/a', null) !== ($expected['list/a'] ?? null);
    }
}
echo "$wrong wrong\n";
--EXPECT--
[1,{"a":{"n":1},"b":[2]},true]
3 values were decoded
0 wrong
