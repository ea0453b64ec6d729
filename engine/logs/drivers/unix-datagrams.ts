/**
 * Sends datagrams to a Unix socket, as journald and the local syslog require. Node.js cannot do
 * this, so each sender runs a small Perl program. The program reads length-prefixed datagrams from
 * its input and sends them. For each it prints a line: empty on success, or the error. It exits
 * when its input closes, so it never outlives this process.
 */
import { type ChildProcessWithoutNullStreams, spawn } from 'node:child_process'
import { existsSync } from 'node:fs'
import { createInterface } from 'node:readline'
import { systemCodeOf } from '../../../lib/system-error.ts'
import type { Batch, LogSender } from './log-sender.ts'

/** The usual paths of the syslog socket on a node. The first one that exists is used. */
const SYSLOG_SOCKETS = ['/dev/log', '/var/run/syslog', '/var/run/log']
const PROGRAM = `
use Socket; $| = 1; my $path = shift; my $socket;
sub take {
  my ($length) = @_; my $bytes = '';
  while (length $bytes < $length) { sysread(STDIN, $bytes, $length - length $bytes, length $bytes) or exit }
  $bytes;
}
for (;;) {
  my $packet = take(unpack 'N', take(4));
  my $sent = $socket && defined send($socket, $packet, 0);
  if (!$sent) {
    undef $socket;
    $sent = socket($socket, AF_UNIX, SOCK_DGRAM, 0) && connect($socket, sockaddr_un($path))
      && defined send($socket, $packet, 0);
  }
  my $error = $sent ? '' : "$!"; undef $socket if !$sent;
  syswrite STDOUT, "$error\\n";
}`

type Waiting = { readonly resolve: () => void; readonly reject: (error: Error) => void }

export class UnixDatagrams implements LogSender {
  readonly hasLost = false
  readonly #path: string
  #program: ChildProcessWithoutNullStreams | undefined
  #waiting: Waiting[] = []

  /** `path` is the destination socket. If it is empty, datagrams go to the node's syslog. */
  constructor(path: string) {
    this.#path = path
  }

  async send({ packets }: Batch): Promise<void> {
    const program = this.#program ?? this.#start()
    const answers = packets.map(
      () => new Promise<void>((resolve, reject) => this.#waiting.push({ resolve, reject })),
    )
    const frames = packets.flatMap((packet) => {
      const length = Buffer.alloc(4)
      length.writeUInt32BE(packet.length)
      return [length, packet]
    })
    program.stdin.write(Buffer.concat(frames))
    const results = await Promise.allSettled(answers)
    for (const result of results) if (result.status === 'rejected') throw result.reason
  }

  close(): void {
    this.#program?.stdin.end()
    this.#program = undefined
  }

  #start(): ChildProcessWithoutNullStreams {
    const path = this.#path || (SYSLOG_SOCKETS.find((each) => existsSync(each)) ?? '/dev/log')
    const program = spawn('perl', ['-e', PROGRAM, path])
    this.#program = program
    const fail = (error: Error): void => {
      if (this.#program === program) this.#program = undefined
      const waiting = this.#waiting
      this.#waiting = []
      for (const { reject } of waiting) reject(error)
    }
    program.on('error', (error) => {
      const isMissing = systemCodeOf(error) === 'ENOENT'
      fail(isMissing ? new Error('perl is missing on this node: install it') : error)
    })
    program.on('exit', () => fail(new Error('the program that sends datagrams has exited')))
    // Writes to the Perl helper fail once it has exited. These errors are ignored, because the
    // `exit` event reports the same failure.
    program.stdin.on('error', () => undefined)
    program.stderr.resume()
    createInterface({ input: program.stdout }).on('line', (text) => {
      const next = this.#waiting.shift()
      if (text === '') next?.resolve()
      else next?.reject(new Error(`${path}: ${text}`))
    })
    return program
  }
}
