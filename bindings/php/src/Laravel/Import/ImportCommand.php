<?php

declare(strict_types=1);

namespace Cfgstore\Laravel\Import;

use Cfgstore\ClientInterface;
use Cfgstore\Connection;
use Cfgstore\Exception\ConflictException;
use Cfgstore\Exception\ExceptionInterface;
use Cfgstore\Laravel\ConfigRepository;
use Cfgstore\Laravel\Source;
use Illuminate\Console\Command;
use Symfony\Component\Console\Output\OutputInterface;

/**
 * Copies the application's configuration into the store, with one document for each section.
 *
 * It keeps members that only the store has, and shows no value of a sealed document. It fails if a document changes
 * while it asks, or cannot be rewritten exactly. Up to 128 documents and 1 MiB are one transaction.
 *
 * It leaves out nulls, empty arrays, closures, objects, binary strings, paths inside the application, and values that
 * would have no effect. Without --with-secrets, it also leaves out names such as `password`, `token` and `key`, bearer
 * tokens, webhooks, and URLs with a login or a token. With that option, it copies them without showing them.
 */
final class ImportCommand extends Command
{
    /** A transaction may have 128 writes and 1.5 MiB. */
    private const MAX_WRITES = 128;
    private const MAX_BYTES = 1 << 20;

    /** @var string */
    protected $signature = 'cfgstore:import
        {sections?* : The sections to copy, such as "shop mail". Default: all}
        {--dry-run : Only show the difference}
        {--force : Do not ask before writing}
        {--with-secrets : Also copy values that look like secrets}';

    /** @var string */
    protected $description = 'Copy the configuration into cfgstore, after showing the difference';

    public function handle(): int
    {
        $config = $this->laravel->make('config');
        if (!$config instanceof ConfigRepository || ConfigRepository::isEarly($config)) {
            return $this->refuse('Set CFGSTORE_PREFIX in .env first, and run "php artisan config:clear".');
        }
        $files = array_diff_key($config->all(), ['cfgstore' => true, '' => true]);
        $names = array_unique($this->argument('sections')) ?: array_map(strval(...), array_keys($files));
        if ($unknown = array_diff($names, array_keys($files))) {
            return $this->refuse('There is no section to copy with the name ' . implode(', ', $unknown) . '.');
        }
        try {
            $client = $this->laravel->make(ClientInterface::class);
            $documents = $this->compare($client, $config, $names);
        } catch (ExceptionInterface $error) {
            return $this->refuse("Nothing was written. {$error->getMessage()}");
        }
        if ($documents === [] || $this->option('dry-run')) {
            $this->say($documents === [] ? 'There is nothing to change.' : 'Nothing was written.');
            return self::SUCCESS;
        }
        $batches = self::batches($documents);
        if (count($batches) > 1) {
            $this->say('This takes ' . count($batches) . ' transactions. Requests may see the states between them.');
        }
        if (!$this->option('force') && !$this->confirm('Write ' . count($documents) . ' key(s)?')) {
            return $this->refuse('Nothing was written. To write without a question, pass --force.');
        }
        return $this->write($client, $batches);
    }

    /**
     * Prints the difference, and returns the documents that change.
     *
     * @param array<string> $names
     *
     * @return list<Document>
     */
    private function compare(ClientInterface $client, ConfigRepository $config, array $names): array
    {
        $selection = new Selection($config, $this->laravel->basePath(), $this->option('with-secrets'));
        $options = $this->laravel->make(Source::class)->options();
        $where = isset($options['fake']) ? ' of a fake store, which forgets them' : '';
        $this->say('The keys are written below "' . Connection::prefixes($options)[0] . "\"$where.");
        $client->sync();
        [$view, $layers] = Connection::views($options, $client);
        $changed = [];
        foreach ($names as $name) {
            if (strpbrk($name, './') !== false) {
                $this->say("! $name is left out: its name would become a path");
                continue;
            }
            $document = new Document($name, $view, $layers, $options);
            $show = $document->isSealed ? static fn (): string => '[hidden]' : self::show(...);
            foreach ($selection->values([$name], $config->all()[$name]) as [$path, $value, $obstacle]) {
                $key = implode('.', $path);
                $obstacle ??= $document->isShadowed($path) ? 'a longer key in the store overrides it' : null;
                if ($obstacle !== null) {
                    $this->say("! $key is left out: $obstacle");
                } elseif (($old = $document->find($path)) !== [$value]) {
                    if ($parent = $document->set($path, $value)) {
                        $lost = $show($parent, $document->find($parent)[0] ?? null);
                        $this->say('- ' . implode('.', $parent) . " = $lost");
                    }
                    $this->say($old === []
                        ? "+ $key = " . $show($path, $value)
                        : "~ $key = " . $show($path, $value) . ' (was ' . $show($path, $old[0]) . ')');
                    $changed[$name] = $document;
                }
            }
        }
        return array_values($changed);
    }

    /**
     * @param list<Document> $documents
     *
     * @return list<list<Document>>
     */
    private static function batches(array $documents): array
    {
        $batches = [];
        $last = -1;
        $bytes = 0;
        foreach ($documents as $document) {
            $size = strlen($document->bytes());
            if ($last < 0 || count($batches[$last]) === self::MAX_WRITES || $bytes + $size > self::MAX_BYTES) {
                [$last, $bytes] = [$last + 1, 0];
            }
            $batches[$last][] = $document;
            $bytes += $size;
        }
        return $batches;
    }

    /** @param list<list<Document>> $batches */
    private function write(ClientInterface $client, array $batches): int
    {
        $written = 0;
        try {
            foreach ($batches as $batch) {
                $transaction = $client->transaction()->comment('artisan cfgstore:import');
                foreach ($batch as $document) {
                    $document->revision === 0
                        ? $transaction->ifAbsent($document->name)
                        : $transaction->ifRevision($document->name, $document->revision);
                    $transaction->putBytes($document->name, $document->bytes());
                }
                $revision = $transaction->commit();
                $written += count($batch);
                $this->say('Wrote ' . count($batch) . " key(s) at revision $revision.");
            }
            return self::SUCCESS;
        } catch (ExceptionInterface $error) {
            $why = $error instanceof ConflictException ? 'The store has changed meanwhile.' : $error->getMessage();
            return $this->refuse("Stopped after $written key(s). Run the command again to see what is left. $why");
        }
    }

    /** @param list<string> $path */
    private static function show(array $path, #[\SensitiveParameter] mixed $value): string
    {
        $flags = JSON_PRESERVE_ZERO_FRACTION | JSON_UNESCAPED_SLASHES | JSON_UNESCAPED_UNICODE
            | JSON_INVALID_UTF8_SUBSTITUTE | JSON_PARTIAL_OUTPUT_ON_ERROR;
        return Selection::isSecret($path, $value) ? '[hidden]' : json_encode($value, $flags);
    }

    private function refuse(string $message): int
    {
        $this->say($message);
        return self::FAILURE;
    }

    /** Names and values stay text: neither the terminal nor Symfony's formatter may interpret them. */
    private function say(string $line): void
    {
        $escape = static fn (array $found): string => sprintf('\u%04x', mb_ord($found[0], 'UTF-8'));
        $text = preg_replace_callback('/[\p{Cc}\p{Cf}\p{Zl}\p{Zp}]/u', $escape, mb_scrub($line, 'UTF-8'));
        $this->output->writeln($text, OutputInterface::OUTPUT_RAW);
    }
}
