<?php

declare(strict_types=1);

namespace Shop;

final class Order
{
    public function __construct(public readonly int $amount)
    {
    }
}
