<?php

namespace App;

final class Step
{
    public function __construct(public string $file, public int $number = 1)
    {
    }
}
