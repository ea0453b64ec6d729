/**
 * Tracks the signed-in user's permissions, so that screens can hide forbidden actions. The server
 * enforces the permissions regardless.
 */
import { signal } from '@preact/signals'
import { STACK_LABEL } from '../model/cluster-state.js'
import { poll } from './activity.js'
import { call } from './api.js'

/** @typedef {import('../../rules/api/access.ts').CallerJson} Caller */

export const caller = signal(/** @type {Caller | undefined} */ (undefined))

export function followCaller() {
  poll(10_000, async () => {
    // If the request fails, the last known permissions are kept. A lost connection is reported
    // elsewhere.
    caller.value = await call('GET /whoami', {}).catch(() => caller.peek())
  })
}

/**
 * Returns whether the user has a permission such as `service:update`. If `labels` is given, the
 * permission must cover an object with these labels.
 * @param {string} permission
 * @param {Readonly<Record<string, string>>} [labels]
 */
export function may(permission, labels) {
  const [kind = '', verb = ''] = permission.split(':')
  if (!caller.value?.Allowed[kind]?.includes(verb)) return false
  if (labels === undefined) return true
  const { Stacks, Labels } = caller.value
  const wanted = Object.entries(Labels)
  if (Stacks.length + wanted.length === 0 || namesStack(labels[STACK_LABEL] ?? '')) return true
  return wanted.length > 0 && wanted.every(([key, value]) => labels[key] === value)
}

/** Returns whether the user's scope names the stack, or has a pattern for it. @param {string} stack */
export function namesStack(stack) {
  return (caller.value?.Stacks ?? []).some((each) =>
    /^.+\*$/.test(each) ? stack.startsWith(each.slice(0, -1)) : each === stack,
  )
}

export function isAdmin() {
  return caller.value?.Role === 'admin'
}

/** Returns whether the user may do what gives control of a host, such as entering any container. */
export function mayBeRoot() {
  return isAdmin() || caller.value?.Grants.includes('privileged') === true
}

/** Returns whether the user may give a preview the data of this stack. @param {string} stack */
export function mayCopyData(stack) {
  return isAdmin() || caller.value?.Grants.includes(`data-from=${stack}`) === true
}

/**
 * Returns whether the user may list the objects of this kind that only their node knows.
 * @param {'container' | 'image'} kind
 */
export function mayListOnNodes(kind) {
  return may(`${kind}:read`, {}) && may('node:read')
}
