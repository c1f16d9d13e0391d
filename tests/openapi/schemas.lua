-- The shapes of the responses that ops.def names. validate.mjs checks the cluster tests' responses against them.
--
-- A schema is one type, or a list of fields:
--   name:TYPE  a field; `name` alone is a string      name?:TYPE  an optional field
--   +SCHEMA    all fields of another schema           @RECORD     all fields of a compiled field table
-- A type is string, int, uint, number, bool, any or a schema's name, or:
--   TYPE[]  an array      TYPE{}  a map      TYPE~  or null      (a,b)  an enum      A|B  either
-- Make a new field optional: servers of the previous release respond without it during an upgrade.
return {
	error = [[error code:error_code field? outcome?:(none,unknown) index?:uint registration?:uint members?:string[]
		links?:string[] removed?:bool blocked?:bool
		reasons?:reason[] kind? line?:int reason? traceback? logs?:string[] +loss]],
	reason = "code message",
	dry_run = [[dry_run:bool would:bool intents:planned[] reasons:reason[]
		member? would_decommission?:bool voter?:bool owned_partitions?:uint inbound_moves?:uint
		replicas?:uint bytes?:uint predictions?:reason[] +write_warnings]],
	write_warnings = "warnings?:string[] affected_partitions?:uint{}",
	planned = "intent|recovery",
	intent = [[op topic? child? partition?:uint partitions?:uint children_detached?:string[] from? to? pin?:bool
		unclean?:bool data_loss?:bool add? remove? id? cluster_addr? voter?:bool kind? version?:uint user?
		replica_count?:uint topics_without_owner?:string[] remote? links?:string[] warnings?:string[] params?:any{}
		replicas?:replica[] members?:string[] +policy_effects +loss]],

	-- Topics, schemas and children
	topic = "@topic @topic_extra +write_warnings",
	topic_detail = "+topic schema_version:uint schema?:json_schema partition_stats:partition_stat[] partial?:bool",
	partition_stat = "index:uint owner_node? owner_liveness:liveness status?:(owner_unavailable)",
	liveness = "(unassigned,unknown,alive,dead)",
	topic_list = "topics:listed_topic[] next_page_token",
	listed_topic = "+topic partition_counts?:partition_counts condition_counts?:condition_count[]",
	condition_count = "condition:condition partitions:uint",
	partition_counts = "offline:uint under_replicated:uint below_min_in_sync:uint unplaced:uint moving:uint",
	child = "name id? attach_epoch? delay_ms:int lag_messages:uint lag_complete:bool remote? paused?:bool",
	child_list = "parent parent_id? children:child[]",
	attach_result = "topic|attach_dry_run",
	attach_dry_run = "dry_run:bool would:bool attach_offsets:int[] checks:string[] warnings:string[]",
	json_schema = "any{}|bool",
	schema_version = "version:uint schema:json_schema",
	schema = "topic +schema_version",
	schema_list = "topic version:uint versions:schema_version[]",

	-- Partitions
	partition_state = "(placed,unplaced,moving,leaderless,owner_dead)",
	assignment = [[topic topic_id partition:uint state:partition_state owner_id target_id? move_id?:uint pinned?:bool
		version:uint log_epoch?:uint leader_epoch?:uint replicas?:replica[] stateless?:bool +serving_fault
		down?:string[] condition?:condition +write_warnings]],
	condition = "state level:(ok,info,warning,error) cause?",
	serving_fault = [[fault?:(down,server_down,unresponsive,failed,no_lease,starting,not_started,isolated) fault_reason?]],
	replica = "id in_sync:bool coming?:bool replaces? leo?:uint eligible?:bool lagging?:bool best?:bool last_epoch?:uint",
	route = "partition:uint leader addr client_addr? alive:bool +serving_fault epoch:uint version:uint token?:uint",
	topic_routes = "topic topic_id routes:route[]",
	topic_targets = "target_group[]",
	target_group = "targets:string[] labels:string{}",
	routes_change = "op:(put,patch,delete) index:uint record?:topic_routes",
	routes_event = "routes_change|progress_event|error_event",
	topic_assignments = "assignments:assignment[]",
	assignment_list = "assignments:assignment[] next_page_token",
	report_results = "reports:report_result[]",
	report_result = [[code? leader_epoch?:uint in_sync?:string[] changed?:bool min_isr_leo?:uint index?:uint
		eligible?:string[] version?:uint min_in_sync?:int]],
	move = [[topic topic_id partition:uint move_id:uint from to from_status to_status blocked? way_out? pinned?:bool
		progress?:copy_progress kind?:(replace,add) source? idle_s?:uint warming_s?:uint cause? max_copy_rate?:uint]],
	copy_progress = [[phase:(copying,frozen,handover) copied_bytes:uint total_bytes:uint at:uint copied_records?:uint
		total_records?:uint remaining_bytes?:uint]],
	move_list = "moves:move[] more?:bool next_page_token? queue?:move_queue",
	move_queue = [[unknown? message? repairs?:uint repair_bytes?:uint drains?:uint drain_bytes?:uint time_left_s?:uint
		rules?:rule_hold[] ]],
	rule_hold = "name cause? count:uint message",
	aborted_move = "move:move note",
	topic_confirmation = "exists:bool confirmed:bool index:uint",
	partition_confirmation = [[+topic_confirmation holds:bool as:string~ assignment?:assignment owner_status?:liveness
		former_replicas?:string[] ]],

	-- Recovery
	recovery = [[active:bool reason?:(restore,load,rollback) held:uint waiting_for:string[] counts:uint{}
		differences:difference[] difference_count:uint deletable:deletable_log[] deletable_count:uint at_risk:uint
		refused?:refusal[]
		resumed:uint more:bool all_deletions?:bool witnesses?:witness[] members_at_risk?:string[] adoptable?:uint
		held_again?:uint would_start_empty?:uint settings?:guessed_setting[] setting_count?:uint
		stateless_topics?:restored_shards[] stateless_topic_count?:uint missing_topics?:missing_topic[]
		outdated?:uint was_deleted?:bool retained?:retained_topic[] warning?]],
	restored_shards = "topic partitions:uint",
	missing_topic = "topic worker",
	retained_topic = "topic_id members:string[] awaited?:string[] settings?:any{}",
	guessed_setting = "topic setting value:uint reported?:uint replicas:uint is_adopted:bool from_record?:bool",
	refusal = "member kind:(broker,worker) code message cluster_id?",
	witness = "member user? seen_index?:uint log_index?:uint",
	difference = "kind topic topic_id partition:uint restored_leader? leader? can_choose?:bool absent_member? "
		.. "missing?:bool outdated?:bool awaited_replica? would_start_empty?:bool logs:reported_log[]",
	reported_log = "member epoch:uint leo:uint at_risk:bool at_risk_from?:uint",
	deletable_log = "kind topic topic_id partition:uint +reported_log",
	recovery_terms = "recovery?:recovery_notice rolled_back?:bool",
	recovery_notice = "index:uint inventory_wanted:bool",

	-- Load reports
	stats_result = "accepted:uint ignored:uint min_interval_s?:uint",
	cluster_stats = "members:member_load[]",
	member_load = "id status_since?:int status_changes?:uint stats?:number{}",
	worker_group_list = "groups:worker_group[]",
	worker_group = "name topics:string[] workers:uint shards:uint unplaced:uint load:number{}",
	topic_stats = "topic partitions:partition_load[]",
	partition_load = "partition:uint moved_at?:int preferred? stats?:number{}",

	-- Members
	member_record = [[id addr status:(alive,dead) draining:bool kind:(server,broker,worker) placeable:bool tags:string{}
		labels:string{} topics?:string[] store_id? features?:string[] broker_status?:(active,silent,stopped) +serving_fault
		failures?:uint last_failure? delayed?:bool avoided?:bool prompt?:uint cordoned?:bool maintenance?:maintenance
		withheld?:withheld liveness_reason? liveness_rule? awaits_verdict?:bool]],
	withheld = "work:bool leadership:bool in_sync:bool measures:measure[]",
	measure = "name:(delay,avoid,demote,set_aside) until?:int reason? rule? floor?:uint",
	maintenance = "reason author since:int until:int",
	maintenance_list = "members:maintained_member[]",
	maintained_member = "id +maintenance leads:uint up:bool",
	maintenance_change = "members:string[] +write_warnings",
	member = [[+member_record owned_partitions:uint outbound_moves:uint voter:bool leader:bool
		heartbeat_age_seconds:uint replicas?:uint decommission_blocked?:reason[] inbound_moves?:uint drain?:drain
		+worker_readiness condition?:condition site?]],
	worker_readiness = "ready?:bool unready_reason?",
	drain = "replicas_total:uint replicas_left:uint bytes_total?:uint bytes_left?:uint",
	member_list = "members:member[]",
	whoami = "user? admin:bool",
	session = "session heartbeat_ms:uint dead_after_ms:uint lease_ms?:uint revoked_index?:uint index:uint "
		.. "max_copy_rate?:uint +server_addrs",
	server_addrs = "servers?:string[]",
	registration = "member:member~ cluster_id +recovery_terms registration?:uint features?:string[] +session",
	member_state = "status:(alive,dead) draining:bool placeable:bool +recovery_terms +session",
	new_worker = "id session heartbeat_ms:uint lease_ms:uint accepts_states?:bool accepts_restarting?:bool "
		.. "accepts_checking?:bool accepts_warming?:bool +server_addrs",
	shard = [[topic topic_id partition:uint count:uint token:uint release:bool write_without_lease:bool
		state?:(running,starting,failed) checking?:bool warming?:bool port?:uint]],
	warmup = "topic topic_id partition:uint count:uint move_id:uint warm:bool",
	worker_state = [[version:uint heartbeat_ms:uint lease_ms:uint accepts_states?:bool accepts_restarting?:bool
		accepts_checking?:bool accepts_warming?:bool +worker_readiness shards:shard[] shards_digest?
		shards_unchanged?:bool warmups?:warmup[] paused_topics?:string[] topic_labels?:labels{} +server_addrs]],
	labels = "string{}",
	restart = "topic state:(none,restarting,done,failed) index?:uint first?:uint last?:uint restarted?:uint failure?",
	worker_changes = "version:uint renewed?:uint",
	loss = "unplaced?:uint moves_ended?:uint leaders_lost?:uint replicas_dropped?:uint",
	lost_member = "id +loss index:uint",

	-- Servers and the log
	server_role = "id cluster_addr? voter:bool staged?:bool",
	server = [[+server_role http_addr leader:bool match_index:uint~ lag:uint~ contact_ms:int build promotable:bool
		reason?]],
	server_list = "server[]",
	learning = "learning:string[] not_learning:string[] unknown:string[]",
	new_leader = "leader:string",
	snapshot = "node index:uint bytes:uint",
	compaction = "node index:uint bytes_before:uint bytes:uint",
	log_page = "entries:log_entry[] first_index:uint last_index:uint next_since?:uint",
	log_entry = [[index:uint term:uint kind time_ms?:uint actor? node? commands?:log_command[] servers?:server_role[]
		change?:log_change]],
	log_change = "subject text bookkeeping:bool time_ms?:uint",
	log_command = "type:uint name args?:any{}",
	replay = [[start_ms:uint end_ms:uint format:uint view:any{} worker_groups:any[] stateless_topics:any[] policies:any{}
		worker_patterns?:any{}
		events:replay_event[] outcome:replay_outcome]],
	replay_event = [[time_ms:uint event member? kind? placeable?:bool tags?:string{} labels?:string{} topics?:string[]
		for_s?:int topic? record?:any{} partition?:uint from? to? name? value?:string|number version?:uint policy?:any{}
		features?:string[] text?]],
	replay_outcome = [[dead_marks:dead_mark[] copies:uint leader_changes:uint shard_moves:uint offline_ms:uint
		below_min_in_sync_ms:uint down_ms:uint down_at_end:uint under_replicated_ms:uint under_replicated_at_end:uint
		unprotected_ms:uint unprotected_at_end:uint draining_ms:uint draining_at_end:uint shard_times:shard_times[] ]],
	shard_times = "topic start_ms?:uint stop_ms?:uint warm_ms?:uint",
	dead_mark = "member time_ms:uint",
	setting = "name value:int",
	fleet_setting = "name:(site_tag,subsite_tags,pool_tag,weight_tag,max_disk) value:string|number",

	-- Policies
	policy_list = "kinds:policy_kind[] policies:policy[] subjects?:string{} budgets:budget{}",
	budget = "instructions:uint memory:uint wall_ms:uint",
	policy_record = "kind:policy_kind version:uint source author? at?:int note?",
	policy = "+policy_record sha256 bytes:uint state params?:any{} fault?:fault",
	fault = "message line:int at:uint count:uint traceback? logs?:string[]",
	policy_change = "version:uint policies:policy_record[] warnings?:string[] params?:any{} +policy_effects",
	policy_effects = "settings?:any{} dropped_goals?:string[] warning_details?:policy_warning[] +parameter_origins",
	parameter_origins = "origins?:string{} belongs_to?:string{}",
	policy_warning = [[code message advisory?:bool rule? count?:uint example? goal? goals? hook? topic? problem? reason?
		member? parameter? name? expected? module? file? line?:uint property? seed?:int count_now?:uint refusal?]],
	policy_history = "versions:policy_version[]",
	policy_version = "version:uint source sha256? author at:int note copy_of?:uint lib:string[] params?:any{} "
		.. "unchanged_kinds?:string[]",
	policy_try = [[source? kinds?:string{} lib?:string{} topic?:string|any{} partitions?:uint[] member?:string|any{}
		assignment?:string|any{} old?:json_schema new?:json_schema request?:any{} passes?:uint view?:bool
		page_token? params?:any{} show_params?:bool simulate?:scenario side_effects?:state_change check?:bool
		rollback?:tried_rollback]],
	tried_rollback = "settings?:any{}",
	state_change = "cordoned?:bool{} ends_maintenance?:string[] resume?:policy_kind",
	scenario = [[add?:uint tags?:string{} drain?:string[] fail?:string[] stop?:string[] restart?:string[]
		labels?:label_change{} topic_labels?:label_change{}]],
	label_change = "label_value{}",
	label_value = "string|bool",
	policy_trial = [[intents:trial_intent[] refused:trial_refusal[] logs:string[] reason? instructions:uint index:uint
		passes?:uint ms:number view?:any{} next_page_token? policies?:any{} warnings?:string[]
		params?:any{} defaults?:any{} simulation?:any{} worker_page_tokens?:string[] offline?:bool
		summary? warning_details?:policy_warning[] not_called? file_modules?:string{} fault_trial?:fault_trial
		side_effects?:side_effects check?:random_check +parameter_origins]],
	random_check = "clusters:uint complete:bool failure?",
	side_effects = "moves:caused_move[] move_count:uint leader_changes:uint complete:bool effects:reason[]",
	caused_move = "topic partition:uint from? to bytes?:number reason? is_shard?:bool",
	view_page = "view?:any{} next_page_token? policies?:any{} worker_page_tokens?:string[]",
	fault_trial = "members:fault_verdicts[] untried:uint",
	fault_verdicts = "member silent slow crashed stopped",
	trial_intent = "+policy_intent pass?:uint",
	trial_refusal = "intent?:policy_intent code rule? pass?:uint",
	decision_list = "decisions:decision[]",
	decision = [[id kind:policy_kind at:uint index:uint term:uint policy_version:uint source trigger duration_ms:number
		repeated?:uint topic? reason intents:decision_intent[] left_out?:uint has_view:bool saw?:any{}
		logs?:string[] summary?]],
	policy_intent = [[topic? partition?:int from? to? abort?:bool leader? member? dead?:bool remove?:bool
		replicas?:string[] reason? goal? rule? measure? for_s?:number floor?:uint owner?]],
	decision_intent = "+policy_intent outcome code? index?:uint",
	topic_explanation = "index:uint partitions:explanation[]",
	partition_explanation = "topic_explanation",
	explanation = [[partition:uint state since?:uint code reason blocked_by?:blocker decision_id? decision_kind? next
		records_lost_on? last_change?:last_change violations?:violation[] condition?:condition
		blocker_condition?:condition waiting_move?:waiting_move]],
	waiting_move = "cause? code rule? reason",
	last_change = [[change at:uint index:uint message actor? policy?:policy_kind policy_version?:uint
		layout_version?:uint goal?]],
	violation = "goal message",
	blocker = "member status +serving_fault",
	pause = "kind:policy_kind paused:bool reason? author? since?:int until?:int",
	control = "control:pause[]",
	pause_result = "kind:policy_kind paused:bool aborted?:uint more?:bool",

	-- Watches
	watch_event = [[topic_event|schema_event|assignment_event|member_event|server_event|remote_event|policy_event
		|control_event|setting_event|fleet_setting_event|user_event|synced_event|progress_event|error_event]],
	change = "op:(put,delete) index:uint key more?:bool",
	topic_event = "+change domain:(topics) record:watched_topic",
	watched_topic = "+topic schema_version?:uint schema?:json_schema",
	schema_event = "+change domain:(schemas) record:schema",
	assignment_event = "+change domain:(assignments) record:assignment",
	member_event = "+change domain:(members) record:member_record",
	server_event = "+change domain:(servers) record:server_role",
	remote_event = "+change domain:(remotes) record:remote_record",
	policy_event = "+change domain:(policies) record:policy_record",
	control_event = "+change domain:(control) record:pause",
	setting_event = "+change domain:(settings) record:setting",
	fleet_setting_event = "+change domain:(settings) record:fleet_setting",
	user_event = "+change domain:(users) record:user",
	synced_event = "op:(synced) index:uint",
	progress_event = "op:(progress) index:uint node leader contact_ms:int",
	error_event = "op:(error) index:uint code error",

	-- Remotes and users
	remote = [[name id url username password:remote_password credential_version:uint ca_pem_sha512? limits:remote_limits
		revision:uint created_at created_by ca_pem? links?:string[] nodes?:remote_node[] ]],
	remote_record = "@remote",
	remote_limits = "@remote_limits",
	remote_password = "fingerprint set_at set_by key_version",
	remote_node = "node state",
	remote_key = "key_version first_sealed_at age_seconds:uint",
	remote_list = "allowlist:(set,none) key?:remote_key remotes:remote[] lingering?:string[] not_answering?:string[]",
	reencryption = "key_version reencrypted:string[] already_current:string[] failed:reencryption_failure[]",
	reencryption_failure = "name reason",
	user = "@user",
	user_list = "user[]",
	token = "id username note? created_by created_at_ms:uint expires_at_ms?:uint expired:bool",
	login = "member live:bool username token_id? expires_at_ms?:uint problem? topics?:string[]",
	login_list = "logins:login[]",
	new_token = "+token token",
	token_list = "tokens:token[] next_page_token",

	-- This node
	status = [[id cluster_id build role term:uint leader leader_addr commit_index:uint applied_index:uint log_first:uint
		log_last:uint snapshot_index:uint contact_ms:int caught_up:bool ready:bool stopped? entry_types:entry_types
		held_back:held_back[] voters:string[] learners:string[] paused:pause[] policy_faults:policy_fault[]
		alarms:alarm[] digest:digest database?:database disk:disk members:member_counts uptime_s:uint]],
	entry_types = "max:uint build_max?:uint cluster_min:uint",
	held_back = "type:uint by build",
	policy_fault = "kind:policy_kind source +fault benched:bool",
	alarm = "code message since:uint",
	database = "format:uint verified:bool disputed:bool",
	digest = "index:uint value",
	disk = "free:uint total:uint",
	member_counts = "alive:uint dead:uint draining:uint",
	summary = [[members:uint down:string[] topics:uint partitions:uint unplaced:uint moving:uint copying:uint
		groups?:member_group[] ]],
	member_group = "name members:uint down:uint draining:uint leaders:uint replicas:uint",
	cluster_map = "site_tag members:map_member[] complete:bool partitions:map_partition[] full_sites?:string[]",
	map_member = [[id kind:(server,broker,worker) site condition:condition leaders:uint replicas:uint arriving?:uint
		leaving?:uint chosen?:uint stats?:number{}]],
	map_partition = [[topic partition:uint leader condition:condition replicas:(in_sync,behind,down,arriving,leaving){}
		stateless?:bool stats?:number{}]],
	cluster_health = [[status:(healthy,degraded,critical) node cluster_id leader stale:bool reasons:health_reason[]
		quorum:quorum servers:server_health[] members:member_health partitions:partition_health without?:stop_check]],
	health_reason = "code severity:(critical,degraded,notice) message server? scope? remedy?",
	quorum = "available:bool voters:uint healthy_voters:uint fault_tolerance:uint",
	server_health = "id voter:bool http_addr state:(healthy,behind,down)",
	member_health = "alive:uint down:uint",
	partition_health = "offline:uint under_replicated:uint~ below_min_in_sync:uint~",
	stop_check = "id safe:bool reasons:health_reason[]",
	barrier = "index:uint",
	health = "status:string degraded?:string[]",
}
