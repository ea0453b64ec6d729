/**
 * Names the DNS domain in which the node's resolver repeats all names of a container's networks. A
 * container that tries its search domains first gets this one before the others (docs/overlay.md).
 */

export const SEARCH_DOMAIN = 'tsswarm.internal'
