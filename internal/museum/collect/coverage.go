package main

import (
	"bytes"
	"fmt"
	"io"
	"maps"
	"slices"
	"time"

	"github.com/conclave-secrets/conclave/backup"
	"github.com/conclave-secrets/conclave/catalogue"
	"github.com/conclave-secrets/conclave/core/txn"
	"github.com/conclave-secrets/conclave/fsm"
)

const (
	usageJournal = "usage journal"
	usageBatch   = "usage batch"
)

// recordTypes has the key prefixes of the records and leases that a fixture must contain.
//
// Not included are those that exist only while the leader is in the middle of an operation (the chunks of a restore,
// the progress within a usage journal entry, a freeze order, feedback on an anomaly), and the empty record that marks
// a restored copy. Nor are the root key handover and the data key's age, which only a rekey below feature level 8 writes.
var recordTypes = map[string]fsm.Key{
	"engine or auth method record": {byte(txn.SpaceSecret)},
	"lease":                        {byte(txn.SpaceLease)},
	"token":                        {byte(txn.SpaceToken)},
	"idempotency record":           {byte(txn.SpaceReceipt)},
	"join token":                   {byte(txn.SpaceAdmission)},
	"CA":                           {byte(txn.SpaceAuthority), 1},
	"gossip keys":                  {byte(txn.SpaceAuthority), 2},
	"version history":              {byte(txn.SpaceAuthority), 4},
	"rewrap progress":              {byte(txn.SpaceAuthority), 5},
	"last backup":                  {byte(txn.SpaceAuthority), 6},
	"trusted CAs":                  {byte(txn.SpaceAuthority), 7},
	"key rotation config":          {byte(txn.SpaceAuthority), 8},
	"certificate names":            {byte(txn.SpaceAuthority), 9},
	"peer unseal":                  {byte(txn.SpaceAuthority), 10},
	"mount table":                  {byte(txn.SpaceMount)},
	"policy":                       {byte(txn.SpacePolicy)},
	"record expiry":                {byte(txn.SpaceExpiry)},
	"wrapped response":             {byte(txn.SpaceWrapping)},
	"password policy":              {byte(txn.SpacePassword)},
	"wake-up":                      {byte(txn.SpaceWake)},
	"quota":                        {byte(txn.SpaceQuota)},
	"audit anchor":                 {byte(txn.SpaceAnchor)},
	"lease quota slot":             {byte(txn.SpacePlace)},
	"rate limit state":             {byte(txn.SpaceRate)},
	"root token generation":        {byte(txn.SpaceCeremony), 1},
	"backup schedule":              {byte(txn.SpaceSchedule)},
	"suspension":                   {byte(txn.SpaceOff)},
	"past suspension":              {byte(txn.SpaceEnded)},
	"entity":                       {byte(txn.SpaceEntity), 1},
	"entity name":                  {byte(txn.SpaceEntity), 2},
	"alias name":                   {byte(txn.SpaceEntity), 3},
	"alias ID":                     {byte(txn.SpaceEntity), 4},
	"group":                        {byte(txn.SpaceGroup)},
	"shared token":                 {byte(txn.SpaceShared)},
	"MFA":                          {byte(txn.SpaceFactor)},
	usageJournal:                   {byte(txn.SpaceUse), 1},
	"usage period":                 {byte(txn.SpaceUse), 2},
	"usage by secret":              {byte(txn.SpaceUse), 3},
	"usage by identity":            {byte(txn.SpaceUse), 4},
	usageBatch:                     {byte(txn.SpaceUse), 5},
	"owners":                       {byte(txn.SpaceInsight), 1},
	"survey":                       {byte(txn.SpaceInsight), 2},
	"survey summary":               {byte(txn.SpaceInsight), 3},
	"compliance rule":              {byte(txn.SpaceRule), 1},
	"rule exception":               {byte(txn.SpaceRule), 2},
	"alert index":                  {byte(txn.SpaceAlert), 1},
	"alert":                        {byte(txn.SpaceAlert), 2},
	"alert group":                  {byte(txn.SpaceAlert), 3},
	"honeytoken":                   {byte(txn.SpaceAlert), 4},
	"alert channel":                {byte(txn.SpaceAlert), 5},
	"freeze rule":                  {byte(txn.SpaceAlert), 6},
	"behaviour profile":            {byte(txn.SpaceAlert), 8},
	"token of a suspended user":    {byte(txn.SpaceAlert), 0x10},
	"temporary access":             {byte(txn.SpaceApproval), 0},
	"approval request":             {byte(txn.SpaceApproval), 1},
	"approval request index":       {byte(txn.SpaceApproval), 2},
	"approval policy":              {byte(txn.SpaceApproval), 3},
	"approval config":              {byte(txn.SpaceApproval), 4},
	"partner":                      {byte(txn.SpacePartner), 1},
	"partner lease":                {byte(txn.SpacePartner), 2},
	"incident index":               {byte(txn.SpaceIncident), 1},
	"incident":                     {byte(txn.SpaceIncident), 2},
	"incident progress":            {byte(txn.SpaceIncident), 3},
	"incident evidence":            {byte(txn.SpaceIncident), 4},
}

// absentRecords lists the record types that the latest snapshot lacks.
func (c *collector) absentRecords() []string {
	absent := maps.Clone(recordTypes)
	found := func(key fsm.Key) error {
		maps.DeleteFunc(absent, func(_ string, prefix fsm.Key) bool { return bytes.HasPrefix(key, prefix) })
		return nil
	}
	_, _, err := backup.Read(bytes.NewReader(c.snapshot), func(_ backup.Manifest, state io.Reader) error {
		_, err := fsm.ReadSnapshot(state, fsm.Visitor{
			Record: func(key fsm.Key, _ *fsm.Record) error { return found(key) },
			Lease:  func(key fsm.Key, _ *fsm.Lease) error { return found(key) },
		})
		return err
	})
	c.Fail(err)
	return slices.Sorted(maps.Keys(absent))
}

// awaitRecord takes snapshots until one has a record of the type.
func (c *collector) awaitRecord(recordType string, interval time.Duration, attempts int) {
	for range attempts {
		if c.saveSnapshot(); c.Err() != nil || !slices.Contains(c.absentRecords(), recordType) {
			return
		}
		time.Sleep(interval)
	}
	c.Fail(fmt.Errorf("no snapshot has a record of %s; that depends on timing, so try again", recordType))
}

// checkMounts fails if an engine or auth method is not mounted. Their keys are blinded, so recordTypes cannot tell.
func (c *collector) checkMounts() {
	mounted := map[string]bool{}
	for _, table := range []string{"sys/mounts", "sys/auth"} {
		var mounts map[string]struct{ Type string }
		c.Fail(c.Read("root", table).Decode(&mounts))
		for _, m := range mounts {
			mounted[m.Type] = true
		}
	}
	for _, e := range catalogue.Entries(catalogue.Limits{}) {
		if !mounted[e.Backend.Type()] {
			c.Fail(fmt.Errorf("the fixture has no records of %s: add some to writes and reads", e.Backend.Type()))
		}
	}
}
