/**
 * Holds the replies that only the command of the previous version asks for. They are no part of the
 * API, but that command reaches new daemons while a swarm is upgraded.
 */

/**
 * At a 404, that command would send a folder with data as read-only configs, and let a preview
 * build an image under the tag of production.
 */
export const FORMER_REPLIES = [
  { path: '/tsswarm/v1/safeguards', reply: { Enabled: true, Supported: true } },
] as const
