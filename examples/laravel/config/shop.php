<?php

return [
    'theme' => ['colour' => 'blue', 'font' => 'serif'],
    'payment' => ['currency' => 'EUR', 'api_key' => env('PAYMENT_API_KEY')],
];
