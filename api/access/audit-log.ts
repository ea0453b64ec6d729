/**
 * AuditLog records who changed what through this node's API (docs/access.md).
 * `node/audit/audit-files.ts` implements the interface, and `api/server/auditor.ts` decides what
 * to record. The field names defined here are shown to users as is.
 */

export type AuditEntry = {
  readonly Time: string
  /** The hostname of the node that received the request. */
  readonly Node: string
  /** The name of the caller. Empty if the request had no valid credentials. */
  readonly User: string
  readonly Role: string
  readonly TokenID: string
  readonly From: string
  /** The method and the path of the route, such as `POST /services/:id/update`. */
  readonly Action: string
  readonly Object: string
  /**
   * The program that the caller runs in a container, without its arguments. Only set for exec
   * requests.
   */
  readonly Command?: string
  /** The quota of a new token, as text. Only set for requests that create a token with one. */
  readonly Quota?: string
  readonly Result: 'ok' | 'denied' | 'failed'
  readonly Status: number
  /** The permission that the caller lacked. Only set for denied requests. */
  readonly Reason?: string
  /**
   * The audit log limits the entries of denied requests and of requests that change nothing. This
   * is the number of the caller's similar requests that were left out before this entry.
   */
  readonly Skipped?: number
}

export type AuditQuery = {
  readonly sinceMs: number
  /** How many of the most recent entries to return. -1 means all. */
  readonly tail: number
  readonly follow: boolean
  readonly signal: AbortSignal
}

export interface AuditLog {
  /**
   * Stores an audit entry. If that fails, the error goes to the daemon's log, and the API request
   * is not affected.
   */
  append(entry: AuditEntry): void
  /** Returns the entries as JSON lines, oldest first. */
  read(query: AuditQuery): AsyncIterable<Uint8Array>
}
