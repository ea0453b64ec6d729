/**
 * AuditLog records who changed what through this node's API (docs/audit-log.md).
 * `node/audit/audit-files.ts` implements the interface, and `api/server/auditor.ts` decides what
 * to record.
 */
import type { AuditEntry } from '../../rules/api/access.ts'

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
