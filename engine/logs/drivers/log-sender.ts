/**
 * LogSender is the interface for sending one container's log lines to a log server. `send` returns
 * once the server has accepted the lines, or as soon as they are sent if the protocol has no
 * acknowledgements. If `send` throws, the caller resends the same lines.
 */

export type Batch = {
  readonly packets: readonly Uint8Array[]
  /**
   * The ids that the log server must send back to acknowledge these lines. The list is empty if the
   * protocol has no acknowledgements.
   */
  readonly acks: readonly string[]
}

export interface LogSender {
  /**
   * Whether the last batch may have been lost because the log server reset the connection. The next
   * `send` resends it.
   */
  readonly hasLost: boolean
  send(batch: Batch): Promise<void>
  /** Closes the connection. Safe to call more than once. A later `send` reconnects. */
  close(): void
}
