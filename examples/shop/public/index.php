<?php
// The shop's front page. It reads configuration like an array, and the whole request sees one revision.

// As in Laravel and Symfony, real variables outrank the file. The link of `cfgctl env setup` supplies them.
$file = __DIR__ . '/../.env';
$env = getenv() + (is_file($file) ? parse_ini_file($file) : []);
$config = new Cfgstore\Client(prefix: '/shop/');
$theme = $config->get('theme');
$features = $config['features'];
$limits = $config['payment/limits'];
// A real shop passes the id of its one visitor. This page shows twenty of them.
$lucky = array_filter(range(1, 20), static fn (int $visitor): bool => $config->flag('free_shipping', false, $visitor));
// Staging and production each have further flags and settings.
$own = isset($env['APP_ENV']) ? new Cfgstore\Client(prefix: "/shop/{$env['APP_ENV']}/") : null;
$h = static fn (mixed $value): string => htmlspecialchars(is_string($value) ? $value : json_encode($value, JSON_UNESCAPED_SLASHES));
?>
<!doctype html>
<html lang="en">
<title><?= $h($theme['banner']) ?></title>
<style>
    body { font: 16px/1.5 system-ui, sans-serif; margin: 3rem auto; max-width: 46rem; }
    h1 { color: <?= $h($theme['colour']) ?> }
    td, th { text-align: left; padding: .2rem 1.5rem .2rem 0; vertical-align: top }
</style>
<h1><?= $h($theme['banner']) ?></h1>
<table>
    <tr><th>Configuration revision<td id="revision"><?= $config->revision() ?>

    <tr><th>Database<td id="database"><?= $h("{$env['DB_USERNAME']}@{$env['DB_HOST']}") ?>

    <tr><th>Its password<td id="password"><?= strlen($env['DB_PASSWORD']) ?> characters

    <tr><th>Express checkout<td id="express_checkout"><?= $features['express_checkout'] ? 'on' : 'off' ?>

    <tr><th>Gift cards<td id="gift_cards"><?= $features['gift_cards'] ? 'on' : 'off' ?>

    <tr><th>Free shipping, of visitors 1 to 20<td id="free_shipping"><?= implode(', ', $lucky) ?: 'nobody' ?>

    <tr><th>Order limit<td id="limit"><?= $h(number_format($limits['per_order'], 2) . ' ' . $limits['currency']) ?>

<?php if (isset($own['shipping'])): ?>
    <tr><th>Shipping<td id="shipping"><?= $h(sprintf('%.2f by %s', $own['shipping']['fee'], $own['shipping']['carrier'])) ?>

    <tr><th>Reviews<td id="reviews"><?= $own->flag('reviews', false) ? 'on' : 'off' ?>

    <tr><th>Wish list<td id="wish_list"><?= $own->flag('wish_list', false) ? 'on' : 'off' ?>

<?php endif ?>
<?php foreach ($config->all('mail/') as $key => $mail): ?>
    <tr><th>Mail: <?= $h(substr($key, strlen('mail/'))) ?><td><?= $h($mail['subject']) ?>

<?php endforeach ?>
</table>
<p>Served by PHP process <?= getmypid() ?>.
