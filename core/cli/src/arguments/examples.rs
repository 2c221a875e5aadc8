//! The examples at the end of each command's help.

use clap::Command;

use super::help::heading;

/// Each example has a comment and a command line. It appears in the help of the command that its first words name, and
/// in that of the command's parent if it is among the parent's first examples.
pub const EXAMPLES: &str = r#"# Print a value
cfgctl get /shop/database
# Print one field, without JSON's quotes
cfgctl get /shop/database.host --raw
# Print every key under a prefix
cfgctl get --prefix /shop/
# Store a JSON value
cfgctl put /shop/database '{"host": "db1", "port": 5432}'
# Convert a YAML file to JSON, and store it
cfgctl put /shop/mail @mail.yaml --format yaml
# Store a value that expires after five minutes
cfgctl put /shop/maintenance true --ttl 5m
# Change one field
cfgctl set /shop/database.port 5433
# Propose the change for review instead of writing it
cfgctl set /shop/database.host db2 --propose --comment 'Move to db2'
# Remove one field, and keep the others
cfgctl unset /shop/database.port
# Delete a key, and record why
cfgctl del /shop/banner --comment 'The sale is over'
# Move an application's .env into the store, as root
cfgctl env setup shop/prod /var/www/shop
# Change a password, which the command asks for
cfgctl env set shop/prod DB_PASSWORD
# Wait until no process has the old one
cfgctl env status shop/prod --wait
# Change two variables together
cfgctl env set shop/prod DB_HOST=db2 'CACHE_URL=redis://${DB_HOST}'
# Show production beside staging
cfgctl env list shop
# Remove the moved lines from an application's files
cfgctl env clean /var/www/shop
# Stop waiting for a container that will not return
cfgctl env forget shop/prod --host web-7
# Store the variables that an application gets from its .env files
cfgctl env import shop/prod /var/www/shop
# Give the variables to an application's requests, commands and workers, as root
cfgctl env link shop/prod /var/www/shop --unix-user shop
# Link exactly two copies of a site, and give wp-cli the variables too
cfgctl env link blog/prod /srv/blog/left /srv/blog/right --tool wp
# Ask where a site's web requests get a value
cfgctl env explain /var/www/shop DB_HOST
# Ask what a command would get
cfgctl env explain -- php vendor/bin/phinx migrate
# Show the linked directories
cfgctl env links
# Give a web server's user what its sites need, in place of the group cfgstore
cfgctl env admit www-data
# Return to the .env file
cfgctl env unlink /var/www/shop --restore-files
# Point this host at another database while the store is down
cfgctl env override shop/prod DB_HOST=db2
# Print one variable
cfgctl env get shop/prod DB_HOST
# Delete a variable
cfgctl env unset shop/prod OLD_API_URL
# Start staging from production, without its secrets
cfgctl env copy shop/prod shop/staging
# Run a program in another language, and restart it after each change
cfgctl env run shop/prod --watch -- node worker.js
# Write a .env file for a laptop
cfgctl env export shop/dev --without-secrets -o .env
# Create an environment without variables
cfgctl env create shop/dev
# Allow a variable whose name is reserved
cfgctl env allow shop/prod HTTP_TIMEOUT
# Delete an environment to which no application is linked
cfgctl env delete shop/staging
# Let the programs on a host decrypt the secrets
cfgctl env grant shop/prod --host web1
# Let a colleague reveal the secrets
cfgctl env grant shop/prod --reveal lead@example.com
# Take a host's grant back
cfgctl env revoke shop/prod --host web1
# Show who may decrypt or reveal the secrets
cfgctl env access shop/prod
# Show who has revealed them
cfgctl env access shop/prod --reveals
# Encrypt future secrets with a new encryption key
cfgctl env rotate shop/prod
# Save the recovery key, which you then keep away from this host
cfgctl env recovery-key recovery.key
# Make the secrets readable after a restore on a new machine
cfgctl env unlock recovery.key
# Edit a JSON value as YAML
cfgctl edit /shop/database --format yaml
# Copy one key
cfgctl cp /shop/prod/mail /shop/staging/mail
# Copy a whole environment
cfgctl cp --prefix /shop/prod/ /shop/staging/
# Rename a key
cfgctl mv /shop/db /shop/database
# List one level, with sizes and revisions
cfgctl ls -l /shop/
# Show two levels
cfgctl tree /shop/ --depth 2
# Find the keys that mention a host
cfgctl search db1 --prefix /shop/
# Follow one key
cfgctl watch /shop/database
# Print every change under a prefix as a line of JSON
cfgctl watch --prefix /shop/ --json
# Open the console
cfgctl ui
# Use a fixed port, for an SSH tunnel
cfgctl ui --port 8080 --no-open
# Serve the console with your certificate; repeat this after each renewal
sudo cfgctl ui enable https://config.example.com:2390 --cert-file fullchain.pem --key-file privkey.pem
# Serve it on 127.0.0.1:2390, for a proxy that adds TLS
sudo cfgctl ui enable https://config.example.com --behind-proxy
# Stop serving the console
sudo cfgctl ui disable
# Preview an import
cfgctl apply -f config/ --prefix /shop/ --dry-run
# Import the files, and delete the keys whose files are gone
cfgctl apply -f config/ --prefix /shop/ --prune --comment 'Deploy 1.4'
# Import a .env file as the key /shop/env
cfgctl apply -f .env --prefix /shop/
# Write one YAML file for each key
cfgctl export --prefix /shop/ -o config/ --format yaml
# Write the key /shop/env as a .env file
cfgctl export --prefix /shop/ -o .env --dotenv
# Show how production differs from staging
cfgctl compare /shop/staging/ /shop/prod/
# Propose staging's values for production, except the database host
cfgctl promote /shop/staging/ /shop/prod/ --except database.host --comment Sync
# Show the last five changes of a key
cfgctl history /shop/database --limit 5
# Show the changes of the last two hours
cfgctl log --prefix /shop/ --from 2h
# Keep printing new changes
cfgctl log --follow
# Show what has changed since revision 41
cfgctl diff --prefix /shop/ 41
# Find out who set each field
cfgctl blame /shop/database
# Restore one key to its value at revision 41
cfgctl rollback /shop/database --to 41 --comment 'db2 is too slow'
# Preview the rollback of a whole prefix
cfgctl rollback --prefix /shop/ --to 41 --dry-run
# Remove a leaked password from a key's history
cfgctl redact /shop/database --comment 'it had a password'
# Keep up to 500 changes per key, for up to 90 days
cfgctl retention set /shop/ --count 500 --max-age 90d
# Show how much history each prefix keeps
cfgctl retention list
# Remove the rule of a prefix
cfgctl retention remove /shop/
# Create a flag that is on for 10% of users
cfgctl flag init /shop/flags/checkout --percentage 10%
# Roll it out to half of the users in two countries
cfgctl flag set /shop/flags/checkout --percentage 50% --when 'country in DE,AT'
# Turn it off for everybody, as a kill switch
cfgctl flag disable /shop/flags/checkout --comment 'Payments fail'
# Turn it on again, for the same users
cfgctl flag enable /shop/flags/checkout
# Show all flags, and who gets them
cfgctl flag list /shop/
# Check what one user gets
cfgctl flag eval /shop/flags/checkout --for user-1 country=DE
# Load flags from a flagd file
cfgctl flag import flags.json /shop/
# Print an application's flags as a flagd file
cfgctl flag export /shop/
# Turn a protected flag off without waiting for an approval
cfgctl flag kill /shop/prod/flags/checkout --comment 'Payments fail'
# Roll out change set 7 in three steps, and wait for the result
cfgctl release start 7 --steps 1%,10%,100% --every 5m --follow
# Keep each user in one group, and also detect error pages sent with 200
cfgctl release start 7 --sticky --compare-responses
# See how the canary compares with the baseline
cfgctl release status 7
# Roll the release back by hand
cfgctl release withdraw 7 --reason 'Wrong prices'
# Go to the next step without waiting
cfgctl release advance 7
# Stay at the current step
cfgctl release pause 7
# Continue after a pause
cfgctl release resume 7
# List the open change sets
cfgctl change list
# Show the diff and the reviews
cfgctl change show 7
# Approve someone else's change
cfgctl change approve 7 --comment 'Looks good'
# Publish it now
cfgctl change publish 7
# Publish it at night
cfgctl change schedule 7 --at 2027-03-01T02:00+01:00
# Run a sale for one weekend
cfgctl change schedule 8 --at 2027-03-06T00:00+01:00 --until 2027-03-08T00:00+01:00
# Schedule one of several steps for a key
cfgctl change schedule 9 --at 2027-03-09T09:00+01:00 --merge
# Correct a running sale with the values of change set 10
cfgctl change amend 8 --with 10
# Let it run for another day
cfgctl change extend 11 --until 2027-03-09T00:00+01:00
# Undo a published change set
cfgctl change revert 7 --comment 'Wrong price'
# Refuse someone else's change
cfgctl change reject 7 --comment 'db2 is not ready'
# Close a change set that you have proposed
cfgctl change discard 7
# Cancel a scheduled start
cfgctl change unschedule 7
# Make a running temporary change permanent
cfgctl change unschedule 8 --end
# Remove a closed change set that contains a password
cfgctl change erase 7
# Allow changes only through change sets
cfgctl protect set /shop/prod/ --approvals 0
# Require one approval from an invited approver
cfgctl protect set /shop/prod/ --approvals 1 --role cfgstore:approver:shop/prod
# Show the protected prefixes
cfgctl protect list
# Allow direct writes again
cfgctl protect remove /shop/prod/
# Reject writes that do not match a schema
cfgctl schema bind /shop/database database.schema.json
# Draft a schema from the current value
cfgctl schema infer /shop/shipping
# Validate a file without writing it
cfgctl schema check /shop/database database.json
# Show which keys have a schema
cfgctl schema list
# Stop validating a key
cfgctl schema unbind /shop/database
# Create a keyring that encrypts everything under /shop/secret/
cfgctl keys new --keyring keys.json --pattern '/shop/secret/*'
# On a single host, switch to a new key and re-encrypt all secrets
cfgctl keys rotate --keyring keys.json --reseal
# Show the encryption keys, and how many values use each
cfgctl keys list --keyring keys.json
# Run a program with the keys as environment variables
cfgctl exec --prefix /shop/prod/ -- php artisan migrate
# Restart a worker whenever its variables change
cfgctl exec --env /shop/prod/env --watch -- php worker.php
# Start php-fpm in a container, with the variables of an environment
cfgctl entrypoint --env shop/prod php-fpm
# Run one deployment at a time, waiting up to five minutes for the lock
cfgctl lock deploy --wait 5m -- ./deploy.sh
# See who holds the locks of an application, and who waits
cfgctl locks /shop/
# Register an instance with an HTTP health check
cfgctl service register payment --port 8080 --http /health
# Print the address of one healthy instance
cfgctl service find payment --one
# Show all services, and how many instances are healthy
cfgctl service list
# Post changes to Slack, with the URL in the members' secret file "slack"
cfgctl notify set chat --prefix /shop/ --slack file:slack
# Send changes to a webhook
cfgctl notify set ops --prefix /shop/ --webhook https://ops.example.com/hook
# Check that the notifications are delivered
cfgctl notify list
# Remove a rule
cfgctl notify remove ops
# Log in with a token from an administrator
cfgctl login @token.txt --name staging
# Send the following commands to staging
cfgctl context use staging
# Show the clusters that you have logged in to
cfgctl context list
# Forget a login
cfgctl context remove staging
# Add a user, and prompt for the password
cfgctl user add deploy
# Grant the user a role
cfgctl user grant-role deploy shop
# Change your own password
cfgctl user change-password --user deploy
# Show all users
cfgctl user list
# Show the roles of a user
cfgctl user get deploy
# Set the password of another user
cfgctl user passwd deploy
# Take a role from a user
cfgctl user revoke-role deploy shop
# Delete the user of a colleague who has left
cfgctl user delete dev@example.com
# Let a colleague edit all environments of an application
cfgctl invite create dev@example.com shop --role editor
# Let a colleague approve changes in production
cfgctl invite create lead@example.com shop/prod --role approver
# See which invitations are still open
cfgctl invite list
# Make an unused link invalid
cfgctl invite revoke dev@example.com
# Add a role
cfgctl role add shop
# Let the role read and write a prefix
cfgctl role grant-permission shop readwrite /shop/ --prefix
# Show all roles
cfgctl role list
# Show what a role may do
cfgctl role get shop
# Take a permission back
cfgctl role revoke-permission shop /shop/ --prefix
# Delete a role
cfgctl role delete shop
# Make this host the first member; the others then run `cfgctl join`
sudo cfgctl cluster create --address 10.0.0.1
# Check the cluster's health
sudo cfgctl cluster status
# Remove a machine that is gone for good
sudo cfgctl cluster remove web2
# Replace the certificate authority
sudo cfgctl cluster rotate-ca
# Write the files for three members that you start by hand
cfgctl cluster init --member a=10.0.0.1 --member b=10.0.0.2 --member c=10.0.0.3
# Join, and paste the token that a member has created
sudo cfgctl join
# In a script, read the token from a file
sudo cfgctl join @token.txt
# Make this host standalone again
sudo cfgctl leave
# Add one member
sudo cfgctl token create member
# Let any number of application hosts join for a year
sudo cfgctl token create host --prefix /shop/ --reusable --ttl 365d
# Let an administrator log in
sudo cfgctl token create user admin --role root
# Show the tokens and their ids
sudo cfgctl token list
# Keep a token valid for a year from now, with its id from the list
sudo cfgctl token extend ID --ttl 365d
# Revoke a token, with its id from the list
sudo cfgctl token revoke ID
# Show this host's backups
sudo cfgctl backup list
# Back up now
sudo cfgctl backup create
# Confirm that you have copied that backup to another machine
sudo cfgctl backup confirm-copy FILE
# Restore the newest backup
sudo cfgctl backup restore
# Bring back one folder
sudo cfgctl backup restore --prefix /shop/
# Prove that the newest backup restores, with its secrets
sudo cfgctl backup verify --recovery-key recovery.key
# Save the whole store to a file
cfgctl snapshot save backup.db
# Save a seed file from a cluster
cfgctl mirror save seed.snap --endpoints http://a:2379
# Preview a migration from etcd
cfgctl migrate --from http://etcd:2379 --dry-run
# Copy the nodes, and keep them in sync until you press Ctrl-C
cfgctl zookeeper import --from zk1:2181,zk2:2181 --follow
# Show the status of this host's store
cfgctl status
# Ask a cluster, with TLS and a password
cfgctl status --endpoints https://a:2379,https://b:2379 --cacert ca.crt --user root
# Check this host, including every php-fpm pool
sudo cfgctl doctor
# See which revision each host and PHP pool has
sudo cfgctl hosts
# Print the metrics of this host's server
cfgctl metrics
# Stop this host's store, which the next client starts again
cfgctl stop
# Discard the revisions before 5000
cfgctl compaction 5000
# Print the completion script for bash
cfgctl completion bash
"#;

/// A command with subcommands shows only this many examples, so that its list of commands stays on the screen.
const MAX_PARENT_EXAMPLES: usize = 5;

/// Adds the examples to the help of their commands.
pub fn attach(program: Command) -> Command {
    let lines = Vec::from_iter(EXAMPLES.lines());
    let examples = Vec::from_iter(lines.chunks_exact(2).map(|pair| (pair[0], pair[1])));
    attach_below(program, "cfgctl", &examples)
}

fn attach_below(parent: Command, path: &str, examples: &[(&str, &str)]) -> Command {
    parent.mut_subcommands(|command| {
        let path = format!("{path} {}", command.get_name());
        let runs_command = |(_, line): &(&str, &str)| {
            let rest = line.trim_start_matches("sudo ").strip_prefix(&path);
            rest.is_some_and(|rest| rest.is_empty() || rest.starts_with(' '))
        };
        let own = Vec::from_iter(examples.iter().copied().filter(runs_command));
        if own.is_empty() {
            return command;
        }

        let limit = if command.has_subcommands() {
            MAX_PARENT_EXAMPLES
        } else {
            own.len()
        };
        let texts = Vec::from_iter(
            own.iter()
                .take(limit)
                .map(|(comment, line)| format!("  {comment}\n  {line}")),
        );
        attach_below(command, &path, &own).after_help(heading("Examples") + &texts.join("\n\n"))
    })
}
