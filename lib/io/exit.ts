/**
 * Ends a busy process. `process.exit` waits for V8's helper threads, and one of them may be waiting
 * for a garbage collection that only the main thread can run. The process then hangs forever.
 */

/**
 * Runs the listeners of the `exit` event, and then replaces the process with a shell that exits. The
 * kernel thereby ends all other threads at once.
 *
 * Node.js makes a pipe non-blocking when `process.stdin`, `stdout` or `stderr` uses it, and this exit
 * does not undo that. Other programs on the pipe can then fail, so prefer to let a program end by
 * itself.
 */
export function exitNow(status: number): never {
  if (process.platform !== 'win32')
    process.once('exit', () => process.execve?.('/bin/sh', ['sh', '-c', `exit ${status}`], {}))
  process.exit(status)
}
