/**
 * The groups of container flags that `tsswarm run` (`flags.ts`) and `tsswarm service create`
 * (`../service/flags.ts`) have in common.
 */
import type { FlagSpec } from '../command.ts'

export const DNS_FLAGS: readonly FlagSpec[] = [
  { flags: '--dns <IP>', help: "DNS server to use instead of the node's", isList: true },
  { flags: '--dns-search <DOMAIN>', help: 'DNS search domain', isList: true },
  { flags: '--dns-option <OPTION>', help: 'DNS resolver option, such as ndots:3', isList: true },
]

/** Returns the health check flags. The caller says in `retriesHelp` what failed checks lead to. */
export function healthFlags(retriesHelp: string): readonly FlagSpec[] {
  return [
    { flags: '--health-cmd <COMMAND>', help: "Shell command that checks the container's health" },
    { flags: '--health-interval <DURATION>', help: 'Time between health checks (default 30s)' },
    {
      flags: '--health-timeout <DURATION>',
      help: 'Time limit for each health check (default 30s)',
    },
    { flags: '--health-retries <N>', help: retriesHelp },
    {
      flags: '--health-start-period <DURATION>',
      help: 'Startup time during which failed health checks do not count',
    },
    {
      flags: '--health-start-interval <DURATION>',
      help: 'Time between health checks in the start period (default 5s)',
    },
    { flags: '--no-healthcheck', help: "Disable the image's health check" },
  ]
}
