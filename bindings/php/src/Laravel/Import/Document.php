<?php

declare(strict_types=1);

namespace Cfgstore\Laravel\Import;

use Cfgstore\Connection;
use Cfgstore\Exception\EncodingException;
use Cfgstore\ReaderInterface;
use Illuminate\Support\Arr;

/**
 * The stored key of one section, and the changes that an import makes to it. Members that only the store has are kept.
 *
 * @internal
 */
final class Document
{
    private const JSON = JSON_THROW_ON_ERROR | JSON_PRESERVE_ZERO_FRACTION | JSON_UNESCAPED_SLASHES;

    /** The key's revision in the first layer, or 0 if it is not there. */
    public readonly int $revision;
    /** Whether the keyring has opened the stored value. Then none of the document's values may be shown. */
    public readonly bool $isSealed;
    /** @var array<array-key, mixed> The stored keys that begin with the name, through all layers. */
    private readonly array $stored;
    /** Maps are objects here, so that `{}` does not become `[]`. */
    private mixed $content;
    /** Why the document cannot be rewritten without a loss, or null. */
    private readonly ?string $obstacle;

    /**
     * @param non-empty-array<string, ReaderInterface> $layers  Each layer of the view alone.
     * @param array<string, mixed>                     $options The options of the view's client; see Connection.
     */
    public function __construct(
        public readonly string $name,
        ReaderInterface $view,
        array $layers,
        #[\SensitiveParameter] array $options,
    ) {
        $mergesLayers = filter_var($options['merge'], FILTER_VALIDATE_BOOL);
        $this->isSealed = Connection::isSealed($options, $view, $name);
        $this->stored = $view->all($name);
        $this->revision = reset($layers)->getBytes($name, null) === null ? 0 : $view->entry($name)->revision;
        // Unless layers are merged, a new key hides that of a later layer, so it starts as a copy.
        $bytes = null;
        foreach (array_slice($layers, 0, $mergesLayers ? 1 : null) as $layer) {
            $bytes ??= $layer->getBytes($name, null);
        }
        $bytes ??= 'null';
        $this->content = json_decode($bytes);
        $this->obstacle = match (true) {
            json_last_error() !== JSON_ERROR_NONE => 'is not JSON. Delete it',
            isset($this->content->{'$sealed'}) => 'is sealed. Set cfgstore.keyring',
            $this->isSealed && $this->revision === 0 && !$mergesLayers
                => 'is sealed in a later layer, and its copy might not be. Write it to the first layer yourself',
            serialize($this->content) !== serialize(json_decode($bytes, flags: JSON_BIGINT_AS_STRING))
                => 'has an integer that PHP would round. Store it as a string',
            default => null,
        };
    }

    /**
     * Returns the stored value at a path as a list of one item, or an empty list.
     *
     * @param list<string> $path
     */
    public function find(array $path): array
    {
        $value = $this->stored;
        foreach ($path as $name) {
            if (!is_array($value) || !array_key_exists($name, $value)) {
                return [];
            }
            $value = $value[$name];
        }
        return [$value];
    }

    /**
     * Returns whether a longer key, such as `shop/theme`, decides the value at a path or a part of it.
     *
     * @param list<string> $path
     */
    public function isShadowed(array $path): bool
    {
        $dotted = implode('.', $path);
        foreach ($this->stored as $key => $value) {
            $other = strtr((string) $key, '/', '.');
            if ($other === $this->name) {
                continue;
            }
            $shadows = str_starts_with($dotted, "$other.")
                ? !is_array($value) || Arr::has($value, substr($dotted, strlen($other) + 1))
                : str_starts_with("$other.", "$dotted.");
            if ($shadows) {
                return true;
            }
        }
        return false;
    }

    /**
     * @param list<string> $path
     *
     * @return list<string>|null The path of a parent that was not a map and has become one.
     */
    public function set(array $path, #[\SensitiveParameter] mixed $value): ?array
    {
        if ($this->obstacle !== null) {
            throw new EncodingException("The key $this->name $this->obstacle, or omit this section.");
        }
        $place = &$this->content;
        $replaced = null;
        foreach (array_slice($path, 1, preserve_keys: true) as $depth => $name) {
            if (!is_object($place)) {
                $replaced ??= $place === null || $place === [] ? null : array_slice($path, 0, $depth);
                $place = new \stdClass();
            }
            $place = &$place->{$name};
        }
        $place = $value;
        return $replaced;
    }

    public function bytes(): string
    {
        return json_encode($this->content, self::JSON | JSON_UNESCAPED_UNICODE);
    }
}
