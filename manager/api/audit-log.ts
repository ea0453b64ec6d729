/**
 * AuditLog stores who has changed what through the API of this node (docs/access.md).
 * `node/audit/audit-files.ts` implements the interface, and `http/server/auditor.ts` decides what is
 * recorded. The field names of an entry are those that users see.
 */

export type AuditEntry = {
  readonly Time: string
  /** The host name of the node that has received the request. */
  readonly Node: string
  /** The name of the caller. Empty if the request had no valid credentials. */
  readonly User: string
  readonly Role: string
  readonly TokenID: string
  readonly From: string
  /** The method and the path of the route, such as `POST /services/:id/update`. */
  readonly Action: string
  readonly Object: string
  /** Only for a new command in a container: the program, without its arguments. */
  readonly Command?: string
  readonly Result: 'ok' | 'denied' | 'failed'
  readonly Status: number
  /** Only for denied requests: which right was missing. */
  readonly Reason?: string
  /** The number of earlier denials of this caller that were not recorded, to limit the log. */
  readonly Skipped?: number
}

export type AuditQuery = {
  readonly sinceMs: number
  /** The number of past entries to return, counted from the newest one. -1 means all. */
  readonly tail: number
  readonly follow: boolean
  readonly signal: AbortSignal
}

export interface AuditLog {
  /** Stores an entry. A failure is written to the node's log, and does not fail the request. */
  append(entry: AuditEntry): void
  /** Returns the entries as lines of JSON, the oldest first. */
  read(query: AuditQuery): AsyncIterable<Uint8Array>
}
