<?php

Illuminate\Support\Facades\Route::get('/', fn () => view('home'));
