report: { path: /, controller: App\Shop::page }
