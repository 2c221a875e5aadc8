<?php

declare(strict_types=1);

namespace Cfgstore\WordPress;

/**
 * Tools > cfgstore: lists what the store controls.
 *
 * It never shows a sealed value or the value of a constant. In a network, the administrator of one site sees only the
 * names and keys of that site's options.
 */
final class AdminPage
{
    public const SLUG = 'cfgstore';
    private const MAX_SHOWN_CHARACTERS = 500;

    public function __construct(private readonly Config $config, private readonly Options $options)
    {
    }

    public function addToMenu(): void
    {
        add_management_page('cfgstore', 'cfgstore', 'manage_options', self::SLUG, $this->show(...));
    }

    private function show(): void
    {
        // The administrator of one site in a network is not trusted with the settings of the installation.
        $seesAll = !is_multisite() || current_user_can('manage_network_options');
        echo '<div class="wrap"><h1>cfgstore</h1><p>These settings come from the store. Change them there, for ',
            'example with <code>cfgctl put</code>.</p>';
        if ($seesAll) {
            printf(
                '<p>The keys are below <code>%s</code>, at revision %d.</p>',
                htmlspecialchars(implode(', ', $this->config->prefixes())),
                $this->config->view()->revision(),
            );
        }
        self::table('Options', 'Value', $this->optionRows($this->options->siteSections(), $seesAll));
        if ($seesAll && is_multisite()) {
            self::table('Network options', 'Value', $this->optionRows([Options::NETWORK], true));
        }
        if ($seesAll) {
            self::table('Constants', 'State', $this->constantRows());
        }
        echo '</div>';
    }

    /**
     * @param list<string> $sections
     *
     * @return array<list<string>>
     */
    private function optionRows(array $sections, bool $withValues): array
    {
        $rows = [];
        foreach ($sections as $section) {
            foreach ($this->config->section($section) as $name => $value) {
                $rows[$name] ??= [(string) $name, $section . $name, match (true) {
                    !$withValues => '(hidden)',
                    $this->config->isSealed($section . $name) => '(sealed)',
                    default => self::abridge($value),
                }];
            }
        }
        ksort($rows, SORT_STRING);
        return $rows;
    }

    /** @return list<list<string>> */
    private function constantRows(): array
    {
        $rows = [];
        foreach ($this->config->constants as $name => $reason) {
            $rows[] = [(string) $name, "constants/$name", $reason === null ? 'defined' : "ignored: $reason"];
        }
        return $rows;
    }

    private static function abridge(mixed $value): string
    {
        $flags = JSON_UNESCAPED_SLASHES | JSON_UNESCAPED_UNICODE | JSON_INVALID_UTF8_SUBSTITUTE;
        $json = (string) json_encode($value, $flags | JSON_PARTIAL_OUTPUT_ON_ERROR);
        $start = mb_substr($json, 0, self::MAX_SHOWN_CHARACTERS, 'UTF-8');
        return $start === $json ? $json : "{$start}…";
    }

    /** @param array<list<string>> $rows */
    private static function table(string $title, string $lastColumn, array $rows): void
    {
        echo "<h2>$title</h2><table class=\"widefat striped\">",
            "<thead><tr><th>Name</th><th>Key</th><th>$lastColumn</th></tr></thead><tbody>";
        foreach ($rows as $row) {
            // esc_html() would show the text "&lt;" as "<", and drop a name that is not UTF-8.
            echo '<tr><td>', implode('</td><td>', array_map(htmlspecialchars(...), $row)), "</td></tr>\n";
        }
        echo $rows === [] ? '<tr><td colspan="3">None</td></tr>' : '', '</tbody></table>';
    }
}
