<?php

$root = dirname(__DIR__);
$builder = Illuminate\Foundation\Application::configure($root)->withMiddleware()->withExceptions();
return $builder->withRouting(web: "$root/routes/web.php", api: "$root/routes/api.php")->create();
