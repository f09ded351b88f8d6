package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/conclave-secrets/conclave/client"
)

// The exit codes of "conclave status", the only command with its own: 0 is
// unsealed.
const (
	exitStatusError    = 1
	exitStatusSealed   = 2
	exitStatusHindered = 3
)

// statusView is a node's status in JSON and YAML.
type statusView struct {
	Initialized      bool     `json:"initialized"`
	Sealed           bool     `json:"sealed"`
	Shares           int      `json:"shares"`
	Threshold        int      `json:"threshold"`
	ShareIndexes     []uint32 `json:"share_indexes"`
	ShareGeneration  uint32   `json:"share_generation"`
	ClusterID        string   `json:"cluster_id,omitempty"`
	NodeID           string   `json:"node_id"`
	Role             string   `json:"role"`
	LeaderID         string   `json:"leader_id,omitempty"`
	LeaderAPIAddress string   `json:"leader_api_address,omitempty"`
	Term             uint64   `json:"term"`
	CommitIndex      uint64   `json:"commit_index"`
	AppliedIndex     uint64   `json:"applied_index"`
	StateHash        string   `json:"state_hash,omitempty"`
	Version          string   `json:"version"`
	NodeName         string   `json:"node_name,omitempty"`
	FeatureLevel     uint64   `json:"feature_level,omitempty"`
	Hindrance        string   `json:"hindrance,omitempty"`
	DiskNearlyFull   bool     `json:"disk_nearly_full,omitempty"`
	CopiedAt         string   `json:"copied_at,omitempty"`
	DataKey          uint32   `json:"data_key,omitempty"`
	DataKeySince     string   `json:"data_key_since,omitempty"`
	AuthorityChange  string   `json:"authority_change,omitempty"`
	// Backups are there when the cluster makes snapshots by a schedule.
	Backups *backupsView `json:"backups,omitempty"`
}

type backupsView struct {
	VerifiedAt string `json:"verified_at"` // empty: none was yet
}

func viewStatus(s client.NodeStatus) statusView {
	indexes := s.ShareIndexes
	if indexes == nil {
		indexes = []uint32{}
	}
	var backups *backupsView
	if s.Backups != nil {
		backups = &backupsView{stamp(s.Backups.VerifiedAt)}
	}
	return statusView{s.Initialized, s.Sealed, s.Shares, s.Threshold, indexes, s.ShareGeneration, s.ClusterID, s.NodeID,
		s.Role, s.LeaderID, s.LeaderAPIAddress, s.Term, s.CommitIndex, s.AppliedIndex, s.StateHash, s.Version, s.NodeName, s.FeatureLevel,
		s.Hindrance, s.DiskNearlyFull, stamp(s.CopiedAt), s.DataKey, stamp(s.DataKeySince), s.AuthorityChange, backups}
}

func statusCommand(inv *invocation) *cobra.Command {
	var wait time.Duration
	cmd := &cobra.Command{
		Use:   "status",
		Short: "Show the state of one node",
		Long: `Show the state of one node, the first of --address. It needs no token.

With --wait it first waits until the node serves: it is unsealed, knows a leader, and has
caught up. So a loop that restarts nodes takes the next only when this one is back.

Exit codes: 0 unsealed, 2 sealed or not initialised, 3 unsealed but unable to answer, 1 error.`,
		Example: `  conclave status
  conclave status --address node2.example.org:8210 --format json
  conclave status --address node2.example.org:8210 --wait 2m`,
		Args: exactArgs(),
		RunE: func(*cobra.Command, []string) error {
			if wait < 0 {
				return usageError("Use a duration such as 2m.", "--wait %v is negative", wait)
			}
			err := inv.withNode(func(ctx context.Context, c *client.Client) error { return inv.showStatus(ctx, c, wait) })
			var silent exitWith
			if err == nil || errors.As(err, &silent) {
				return err
			}
			return &failure{exitStatusError, err, hint(err)}
		},
	}
	cmd.Flags().DurationVar(&wait, "wait", 0, "wait for this `DURATION` at most until the node serves")
	return cmd
}

func (inv *invocation) showStatus(ctx context.Context, c *client.Client, wait time.Duration) (err error) {
	var s client.NodeStatus
	var lacks string
	if wait > 0 {
		s, lacks, err = awaitService(ctx, c.Status, pauseUntil(ctx, time.Now().Add(wait)))
	} else {
		s, err = c.Status(ctx)
	}
	if err != nil {
		return err
	}
	if err := inv.render(viewStatus(s), func(out io.Writer) { statusTable(out, s) }); err != nil {
		return err
	}
	if lacks != "" {
		tell(inv.err, "", fmt.Sprintf("%s does not serve yet: %s.", inv.nodes()[0], lacks))
	}
	if s.Hindrance != "" {
		return exitWith(exitStatusHindered)
	}
	if s.Sealed || !s.Initialized {
		return exitWith(exitStatusSealed)
	}
	if lacks != "" {
		return exitWith(exitStatusHindered)
	}
	return nil
}

func statusTable(out io.Writer, s client.NodeStatus) {
	row(out, "node", cell(s.NodeID))
	if s.NodeName != "" {
		row(out, "name", s.NodeName)
	}
	row(out, "version", cell(s.Version))
	row(out, "initialised", yesNo(s.Initialized))
	row(out, "sealed", yesNo(s.Sealed))
	if !s.Initialized {
		return
	}
	if s.Sealed && s.Hindrance == "" {
		row(out, "unseal progress", progress(s.ShareIndexes, s.Threshold))
	} else {
		row(out, "can answer", canAnswer(s.Hindrance))
	}
	if s.DiskNearlyFull {
		row(out, "disk", "nearly full: the node reads, deletes and revokes, and adds nothing until there is room")
	}
	if !s.CopiedAt.IsZero() {
		row(out, "copy", "since "+shortStamp(s.CopiedAt)+"; it touches no system outside before 'conclave operator adopt'")
	}
	if s.Backups != nil {
		row(out, "last backup", lastBackup(s.Backups.VerifiedAt))
	}
	if s.AuthorityChange != "" {
		row(out, "authority", authorityChange(s.AuthorityChange))
	}
	row(out, "shares", fmt.Sprintf("%d, any %d unseal (generation %d)", s.Shares, s.Threshold, s.ShareGeneration))
	if s.DataKey > 0 {
		row(out, "data key", fmt.Sprintf("%d, since %s", s.DataKey, shortStamp(s.DataKeySince)))
	}
	row(out, "cluster", cell(s.ClusterID))
	row(out, "role", cell(s.Role))
	leader := s.LeaderID
	if s.LeaderAPIAddress != "" {
		leader += " at " + s.LeaderAPIAddress
	}
	if leader == "" {
		leader = "none"
	}
	row(out, "leader", leader)
	row(out, "term", s.Term)
	row(out, "commit index", s.CommitIndex)
	row(out, "applied index", s.AppliedIndex)
	row(out, "state hash", cell(s.StateHash))
	row(out, "feature level", s.FeatureLevel)
}

// lastBackup tells how old the newest snapshot is that a schedule has made.
func lastBackup(verified time.Time) string {
	if verified.IsZero() {
		return "none yet; see 'conclave operator snapshot schedules'"
	}
	return age(time.Since(verified)) + " ago, read back and found good"
}

// canAnswer tells whether an unsealed node does its work, and if not, what to do.
func canAnswer(hindrance string) string {
	switch hindrance {
	case "":
		return "yes"
	case client.HindranceNoLeader:
		return "no: it knows no leader; see with 'conclave status' on the other nodes whether a majority of them runs"
	case client.HindranceRemoved:
		return "no: it was removed from the cluster; see 'conclave operator members' on another node"
	case client.HindranceAudit:
		return "no: its audit log cannot be written; see the node's log for the reason"
	}
	return "no: " + hindrance
}

// progress tells how far a ceremony is: "2 of 3 shares (1, 4)".
func progress(given []uint32, threshold int) string {
	text := fmt.Sprintf("%d of %d shares", len(given), threshold)
	if len(given) == 0 {
		return text
	}
	var numbers []string
	for _, n := range given {
		numbers = append(numbers, fmt.Sprint(n))
	}
	return text + " (" + strings.Join(numbers, ", ") + ")"
}
