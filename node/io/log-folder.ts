/** Names the folder in a manager's state directory that holds its Raft log and snapshots. */

export const LOG_FOLDER = 'raft'
