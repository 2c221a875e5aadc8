<?php

declare(strict_types=1);

namespace Cfgstore\WordPress;

use Cfgstore\ReaderInterface;

/**
 * Answers get_option() and get_site_option() from the store, and refuses changes of those options.
 *
 * A site's own options also apply after switch_to_blog(). Nothing is unserialised. A refused update_option() runs the
 * action `cfgstore_option_refused` with the option's name. delete_option() removes only the hidden row in the database.
 * On the command line, a new network option is noticed at the next get_option().
 */
final class Options
{
    public const NETWORK = 'network/options/';
    private const EVERY_SITE = 'options/';

    /** A revision would not identify the names, because a release can add some for one job. */
    private ?ReaderInterface $hookedView = null;

    public function __construct(private readonly Config $config)
    {
    }

    public function register(): void
    {
        $this->hookNames();
        add_action('switch_blog', [$this, 'hookNames'], PHP_INT_MIN, 0);
        if ($this->config->isLongRunning()) {
            // Keys may be added while the process runs. Before WordPress 6.9, pre_site_option does not exist.
            add_filter('pre_option', [$this, 'readNewSiteOption'], PHP_INT_MAX, 2);
        }
    }

    /** @return list<string> The sections of the current site's options. The first that has a name is used. */
    public function siteSections(): array
    {
        return ['sites/' . get_current_blog_id() . '/' . self::EVERY_SITE, self::EVERY_SITE];
    }

    /**
     * A page reads about 2,000 options, so only the stored names get a filter. The filters are last, which leaves
     * the Customizer's previews intact. Methods are added as arrays, because WordPress then ignores repetitions.
     */
    public function hookNames(): void
    {
        foreach ($this->siteSections() as $section) {
            foreach (array_keys($this->config->section($section)) as $name) {
                add_filter("pre_option_$name", [$this, 'readSiteOption'], PHP_INT_MAX, 2);
                add_filter("pre_update_option_$name", [$this, 'updateSiteOption'], PHP_INT_MAX, 3);
            }
        }
        foreach (array_keys(is_multisite() ? $this->config->section(self::NETWORK) : []) as $name) {
            add_filter("pre_site_option_$name", [$this, 'readNetworkOption'], PHP_INT_MAX, 3);
            add_filter("pre_update_site_option_$name", [$this, 'updateNetworkOption'], PHP_INT_MAX, 3);
        }
    }

    public function readNewSiteOption(mixed $answer, mixed $name): mixed
    {
        if ($this->hookedView === $view = $this->config->view()) {
            return $answer;
        }
        $this->hookedView = $view;
        $this->hookNames();
        return $this->readSiteOption($answer, $name);
    }

    /** @param mixed $answer What an earlier filter has answered, or false. */
    public function readSiteOption(mixed $answer, mixed $name): mixed
    {
        if ($answer !== false || !is_string($name) || ($value = $this->siteValue($name)) === null) {
            return $answer;
        }
        // WordPress skips these steps after an answer of this filter. Its pages rely on the escaping.
        $value = match (is_string($value) ? $name : null) {
            'blogname', 'blogdescription' => htmlspecialchars($value, double_encode: false),
            'siteurl', 'home', 'category_base', 'tag_base' => untrailingslashit($value),
            default => $value,
        };
        return self::notFalse(apply_filters("option_$name", $value, $name));
    }

    public function readNetworkOption(mixed $answer, string $name, int $network): mixed
    {
        if ($answer !== false || ($value = $this->networkValue($name)) === null) {
            return $answer;
        }
        return self::notFalse(apply_filters("site_option_$name", $value, $name, $network));
    }

    public function updateSiteOption(mixed $new, mixed $old, string $name): mixed
    {
        return $this->siteValue($name) === null ? $new : self::refuse($new, $old, $name);
    }

    public function updateNetworkOption(mixed $new, mixed $old, string $name): mixed
    {
        return $this->networkValue($name) === null ? $new : self::refuse($new, $old, $name);
    }

    private function siteValue(string $name): mixed
    {
        [$own, $shared] = $this->siteSections();
        $value = $this->config->section($own)[$name] ?? $this->config->section($shared)[$name] ?? null;
        return self::asInDatabase($value);
    }

    private function networkValue(string $name): mixed
    {
        return self::asInDatabase($this->config->section(self::NETWORK)[$name] ?? null);
    }

    /** The database returns every scalar as a string, and WordPress compares with '0' and '1'. */
    private static function asInDatabase(mixed $value): mixed
    {
        return is_scalar($value) ? (string) self::notFalse($value) : $value;
    }

    /** To WordPress, false from these filters means "read the database". */
    private static function notFalse(mixed $value): mixed
    {
        return $value === false ? '0' : $value;
    }

    /** Returns the old value, with which WordPress writes nothing and reports false. */
    private static function refuse(mixed $new, mixed $old, string $name): mixed
    {
        // A form sends every field, also the unchanged ones, and sends nothing for an empty check box.
        $unchanged = self::asInDatabase($new) === self::asInDatabase($old) || (empty($new) && empty($old));
        if (!$unchanged) {
            do_action('cfgstore_option_refused', $name);
        }
        return $old;
    }
}
