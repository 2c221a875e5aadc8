<?php
// Keyrings for the tests of sealed values.

/** Writes a keyring file. $keys is indexed by key id, and the last key is the primary one. */
function write_keyring(string $path, array $keys, array $patterns = ['*'], array $more = []): string
{
    $json = ['primary' => (string) array_key_last($keys), 'keys' => array_map(base64_encode(...), $keys), 'patterns' => $patterns] + $more;
    touch($path);
    chmod($path, 0600);
    file_put_contents($path, json_encode($json));
    return $path;
}

/** Seals a value with PHP's sodium extension, following docs/other/keyrings.md. */
function seal_by_hand(string $id, string $secret, string $key, string $plain): string
{
    $nonce = random_bytes(24);
    $text = sodium_crypto_aead_xchacha20poly1305_ietf_encrypt($plain, "v1.$id.$key", $nonce, $secret);
    $encode = fn (string $bytes) => sodium_bin2base64($bytes, SODIUM_BASE64_VARIANT_URLSAFE_NO_PADDING);
    return '{"$sealed":"v1.' . "$id.{$encode($nonce)}.{$encode($text)}\"}";
}

/** Opens a sealed value with sodium. Returns false if authentication fails. */
function open_by_hand(array $keys, string $key, string $sealed): string|false
{
    [$version, $id, $nonce, $text] = explode('.', json_decode($sealed, true)['$sealed']);
    $decode = fn (string $part) => sodium_base642bin($part, SODIUM_BASE64_VARIANT_URLSAFE_NO_PADDING);
    return sodium_crypto_aead_xchacha20poly1305_ietf_decrypt($decode($text), "$version.$id.$key", $decode($nonce), $keys[$id]);
}
