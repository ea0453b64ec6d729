/** Names the folder in a manager's state directory that holds its Raft log and snapshots. */

export const LOG_FOLDER = 'raft'
/** The name prefix of folders with old Raft logs that were set aside instead of deleted. */
export const SET_ASIDE_PREFIX = 'raft.set-aside-'
