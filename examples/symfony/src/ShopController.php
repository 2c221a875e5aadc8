<?php

declare(strict_types=1);

namespace Shop;

use Cfgstore\ReaderInterface;
use Symfony\Component\HttpFoundation\JsonResponse;
use Symfony\Component\HttpFoundation\Request;
use Symfony\Component\Messenger\MessageBusInterface;

final class ShopController
{
    public function __construct(
        private readonly string $name,
        private readonly ReaderInterface $config,
        private readonly MessageBusInterface $bus,
    ) {
    }

    public function home(): JsonResponse
    {
        return new JsonResponse(['name' => $this->name, 'colour' => $this->config->getString('shop.theme.colour')]);
    }

    public function order(Request $request): JsonResponse
    {
        $this->bus->dispatch(new Order($request->request->getInt('amount')));

        return new JsonResponse(['queued' => true], 202);
    }
}
