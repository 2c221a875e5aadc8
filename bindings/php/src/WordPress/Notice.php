<?php

declare(strict_types=1);

namespace Cfgstore\WordPress;

/** Tells an administrator which of their changes were refused. It waits for the next page, as forms redirect. */
final class Notice
{
    private const USER_OPTION = 'cfgstore_refused';

    public static function remember(string $name): void
    {
        // There is no current user before init.
        if (did_action('init') && current_user_can('manage_options')) {
            $names = array_unique([...get_user_option(self::USER_OPTION) ?: [], $name]);
            update_user_option(get_current_user_id(), self::USER_OPTION, wp_slash($names));
        }
    }

    public static function show(): void
    {
        if ($names = get_user_option(self::USER_OPTION)) {
            delete_user_option(get_current_user_id(), self::USER_OPTION);
            printf(
                '<div class="notice notice-warning"><p>These options were not changed, because cfgstore controls them: '
                . '<code>%s</code>. Change <a href="%s">their keys</a> in the store instead.</p></div>',
                htmlspecialchars(implode(', ', $names)),
                esc_url(admin_url('tools.php?page=' . AdminPage::SLUG)),
            );
        }
    }
}
