/*
 * A model of elections during membership changes, with the voting rules of hashicorp/raft.
 *
 * A leader appends a fixed series of configurations, one at a time. Each node has any prefix of them. In every state, the model
 * asks what would happen if the leader, or any other nodes, failed now. It has no terms, and so no logs that diverge; the
 * simulation covers those. A set of nodes is a bit mask.
 *
 * -DSCENE chooses the series. Each -DOLD_... restores a rule that has caused a fault.
 */

#if SCENE == 1    /* node 0 grows to three voters, node 3 replaces node 1, and any node may lose its disk */
#define NODES 4
#define LAST 8
#define STANDBYS 0
byte members[LAST+1] = {0, 1, 3, 3, 7, 7, 15, 15, 13};
byte voters[LAST+1]  = {0, 1, 1, 3, 3, 7,  7, 15, 13};
byte joined[NODES]   = {1, 2, 4, 6};
#elif SCENE == 2  /* one voter switches to two standbys */
#define NODES 3
#define LAST 4
#define STANDBYS 6
byte members[LAST+1] = {0, 7, 7, 7, 7};
byte voters[LAST+1]  = {0, 1, 3, 7, 6};
byte joined[NODES] = 1;
#else             /* three voters switch to three standbys */
#define NODES 6
#define LAST 7
#define STANDBYS 56
byte members[LAST+1] = {0, 63, 63, 63, 63, 63, 63, 63};
byte voters[LAST+1]  = {0,  7, 15, 31, 63, 62, 60, 56};
byte joined[NODES] = 1;
#endif

byte last[NODES];             /* the end of each node's log */
byte leader, committed = 1;
byte emptied = NODES, owed;   /* the node that has lost its disk, and the index that it must reach again */

#define has(set, node) (((set) >> (node)) & 1)
#define size(set) (has(set, 0) + has(set, 1) + has(set, 2) + has(set, 3) + has(set, 4) + has(set, 5))
#define majority(set, index) (2 * size((set) & voters[index]) > size(voters[index]))
#define newest last[leader]
#define recovering(node) ((node) == emptied && last[node] < owed)

#ifdef OLD_ADMISSION
#define admits(at, node) (last[at] == 0 || has(members[last[at]], node))
#else             /* cluster/admission.go: all nodes but those that a committed entry has removed */
#define applied(at) (last[at] < committed -> last[at] : committed)
#define admits(at, node) (joined[node] > applied(at) || has(members[applied(at)], node))
#endif

#ifdef OLD_VOTING
#define accepts(at, node) (last[at] == 0 || has(voters[last[at]], node))
#else             /* L22 */
#define accepts(at, node) (has(voters[last[at]], node) || last[node] > last[at])
#endif

#ifdef OLD_DEMOTION
#define sends(to, index) true
#else             /* L23 */
#define sends(to, index) ((index) <= committed || has(voters[index], to))
#endif

#ifdef OLD_RECOVERY  /* it only withholds its requests, and a sole voter sends none */
#define abstains(node) (recovering(node) && size(voters[last[node]]) > 1)
#else             /* L20 */
#define abstains(node) recovering(node)
#endif

#define stands(node) (has(voters[last[node]], node) && !abstains(node))
#define grants(at, node) ((at) == (node) || !recovering(at) && last[at] <= last[node] && admits(at, node) && accepts(at, node))

hidden byte i, j, running, granted[NODES], best, stored;
hidden byte leaderIsComplete, leaderIsAdmitted, removedStaysOut, majorityElects, siteContinues;

/* Sets majorityElects to whether the nodes in running can elect one of them. */
inline elect() {
	majorityElects = false;
	for (i : 0 .. NODES-1) {
		majorityElects = majorityElects || has(running, i) && stands(i) && majority(granted[i] & running, last[i])
	}
}

inline check() {
	for (i : 0 .. NODES-1) {
		granted[i] = 0;
		for (j : 0 .. NODES-1) {
			granted[i] = granted[i] | (grants(j, i) << j);
			removedStaysOut = last[j] < LAST || committed < LAST || has(members[LAST], i) || !admits(j, i);
			assert(removedStaysOut)
		}
		leaderIsComplete = !stands(i) || !majority(granted[i], last[i]) || last[i] >= committed;
		assert(leaderIsComplete);
		leaderIsAdmitted = !has(members[newest], i) || admits(i, leader);
		assert(leaderIsAdmitted)
	}

	/* If the active site is lost, the standby with the longest log accepts a promotion unless it sees a quorum. */
	running = STANDBYS;
	elect();
	best = 0;
	for (i : 0 .. NODES-1) {
		best = (has(running, i) && last[i] > best -> last[i] : best)
	}
	siteContinues = majorityElects || !majority(running, best);
	assert(siteContinues);

	for (running : 1 .. (1 << NODES) - 1) {
		if
		:: majority(running, committed) && majority(running, newest) && !(has(running, emptied) && recovering(emptied)) ->
			elect();
			assert(majorityElects)
		:: else
		fi
	}
	skip
}

/* Commits the newest configuration if a majority of its voters has it, and checks the new state. */
inline settle() {
	stored = 0;
	for (i : 0 .. NODES-1) {
		stored = stored | ((last[i] == newest) << i)
	}
	committed = (majority(stored, newest) -> newest : committed);
	check()
}

proctype Node(byte self) {
end:	do
	:: d_step { /* change the configuration */
		self == leader && committed == newest && newest < LAST && has(voters[newest+1], self) -> last[self]++; settle() }
	:: d_step { /* receive an entry */
		last[self] < newest && has(members[newest] | members[newest-1], self) && sends(self, last[self]+1) -> last[self]++; settle() }
	:: d_step { /* take over leadership */
		self != leader && last[self] == newest && stands(self) -> leader = self; settle() }
	:: d_step { /* lose the disk */
		SCENE == 1 && emptied == NODES && self != leader && committed == newest && majority(~(1 << self), newest) ->
		emptied = self; owed = newest; last[self] = 0; settle() }
	od
}

init {
	byte node;
	atomic {
		for (node : 0 .. NODES-1) {
			last[node] = has(members[1], node);
			run Node(node)
		}
	}
}
