/**
 * Sends a shell script to a host on the standard input of `ssh`. The script is therefore in no
 * process list and in no log of sudo, and the user's login shell does not matter.
 */

/** Runs the marked line of its input. It skips a password that sudo has not read. */
export const READER = `sh -c 'while IFS= read -r s; do case $s in ": tsswarm;"*) eval "$(printf %b "$s")"; exit;; esac; done; exit 1'`
const PRELUDE =
  ': tsswarm; cd /; umask 022; export LC_ALL=C PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin:$PATH; '

/** Shell code that sets `$node` to the Node.js with which the host's tsswarm runs. */
export const FIND_INSTALLED_NODE: string = `
command=$(command -v tsswarm) || { echo 'tsswarm is not installed' >&2; exit 1; }
root=$(dirname "$(readlink -f "$command")")/..
for node in "$root/bin/node" "$root/node_modules/.bin/node" node; do [ ! -x "$node" ] || break; done`

/** Returns the line that makes `READER` run the script. What follows it is the script's input. */
export function encodeScript(script: string): string {
  return `${(PRELUDE + script).replaceAll('\\', '\\\\').replaceAll('\n', '\\n')}\n`
}
