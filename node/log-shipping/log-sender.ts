/**
 * LogSender: the interface of the classes that send the log lines of one container to a log server.
 * `send` returns when the server has accepted the lines, or when they were sent if the protocol has
 * no acknowledgements. If `send` throws, the caller sends the same lines again.
 */

export type Batch = {
  readonly packets: readonly Uint8Array[]
  /**
   * The acknowledgements that the server must return for these lines. The list is empty if the
   * protocol has no acknowledgements.
   */
  readonly acks: readonly string[]
}

export interface LogSender {
  /**
   * Whether the last batch may be lost, because the log server has reset the connection. The next
   * `send` sends that batch again.
   */
  readonly hasLost: boolean
  send(batch: Batch): Promise<void>
  /**
   * Closes the connection. Repeated calls have no effect. A later `send` opens a new connection.
   */
  close(): void
}
