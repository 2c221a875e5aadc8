//! etcd's Maintenance service.

use std::sync::Arc;

use cfgstore_client::Warning;
use cfgstore_etcd_snapshot::STORAGE_VERSION;
use cfgstore_host::grpc::{Reply, Request, Streaming};
use cfgstore_proto::ErrorCode;
use cfgstore_proto::etcdserverpb as pb;
use cfgstore_server_base::config::ETCD_API_VERSION;
use cfgstore_server_base::errors;
use cfgstore_server_base::errors::mismatch;
use cfgstore_store::{Alarm, AlarmChange, AlarmKind, Command, Outcome, codec};
use cfgstore_vocabulary::etcd::EtcdError;
use pb::alarm_request::AlarmAction;
use pb::downgrade_request::DowngradeAction;
use tonic::{Response, Status};

use super::snapshot;
use crate::admission::Guard;
use crate::auth;
use crate::config::ETCD_CLUSTER_VERSION;
use crate::context::{Context, Done};
use crate::no_data::NoData;
use crate::tasks::compaction_hashes::CompactionHash;
use crate::tasks::hash_kv::{KvHash, hash_kv, hash_of_compaction};

pub(super) struct Maintenance(pub Arc<Context>);

fn kind_of(alarm: pb::AlarmType) -> Option<AlarmKind> {
    match alarm {
        pb::AlarmType::None => None,
        pb::AlarmType::Nospace => Some(AlarmKind::NoSpace),
        pb::AlarmType::Corrupt => Some(AlarmKind::Corrupt),
    }
}

fn alarm_type(kind: AlarmKind) -> pb::AlarmType {
    match kind {
        AlarmKind::NoSpace | AlarmKind::DiskFull => pb::AlarmType::Nospace,
        AlarmKind::Corrupt => pb::AlarmType::Corrupt,
    }
}

/// Converts alarms to etcd's form, in which a member's quota alarm and disk alarm are one NOSPACE alarm.
fn alarm_members<'a>(alarms: impl IntoIterator<Item = &'a Alarm>) -> Vec<pb::AlarmMember> {
    let mut members = Vec::new();
    for alarm in alarms {
        let member = pb::AlarmMember {
            member_id: alarm.member_id,
            alarm: alarm_type(alarm.kind).into(),
        };
        if !members.contains(&member) {
            members.push(member);
        }
    }
    members
}

/// Formats an alarm like etcd's status does, in Go's protobuf text format.
fn alarm_text(alarm: &pb::AlarmMember) -> String {
    let name = alarm.alarm().as_str_name();
    match alarm.member_id {
        0 => format!("alarm:{name} "),
        id => format!("memberID:{id} alarm:{name} "),
    }
}

fn hash_response(header: pb::ResponseHeader, hash: KvHash) -> pb::HashKvResponse {
    pb::HashKvResponse {
        header: Some(header),
        hash: hash.hash,
        compact_revision: hash.compact_revision,
        hash_revision: hash.revision,
    }
}

impl Maintenance {
    /// Lists the alarms of the given kind, or all alarms.
    async fn alarms(&self, kind: Option<AlarmKind>) -> Result<pb::AlarmResponse, Status> {
        self.0.linearizable().await?;
        let state = self.0.member.state();
        let wanted = |alarm: &&Alarm| kind.is_none_or(|kind| alarm_type(alarm.kind) == alarm_type(kind));
        Ok(pb::AlarmResponse {
            header: Some(self.0.header(state.revision())),
            alarms: alarm_members(state.alarms().iter().filter(wanted)),
        })
    }
}

/// The gRPC methods.
impl Maintenance {
    pub async fn status(&self, request: Request<pb::StatusRequest>) -> Reply<pb::StatusResponse> {
        let status = self.0.member.status();
        let mut errors = Vec::new();
        if status.leader_id.is_none() {
            errors.push(EtcdError::NoLeader.text().to_owned());
        }
        let stall = self.0.stall().map(|(code, reason)| {
            let message = format!("member {:x} is stalled: {reason}", status.member_id);
            Warning::new(ErrorCode::MemberStalled, message).with_details(vec![code.to_owned()])
        });
        errors.extend(stall.iter().map(|stall| stall.message.clone()));
        let state = self.0.member.state();
        errors.extend(alarm_members(state.alarms()).iter().map(alarm_text));
        let quota = self.0.config.quota_backend_bytes;
        // Both sizes are equal, because there is no fragmentation. The minimum is 1, because JSON responses
        // omit zeros.
        let db_size = status.data_bytes.max(1) as i64;
        let mut response = Response::new(pb::StatusResponse {
            header: Some(self.0.header(state.revision())),
            version: ETCD_API_VERSION.to_owned(),
            db_size,
            leader: status.leader_id.unwrap_or(0),
            raft_index: status.last_log_index,
            raft_term: status.term,
            raft_applied_index: status.applied_index,
            errors,
            db_size_in_use: db_size,
            is_learner: status.is_learner,
            storage_version: STORAGE_VERSION.to_owned(),
            db_size_quota: i64::try_from(quota).unwrap_or(i64::MAX),
            downgrade_info: Some(pb::DowngradeInfo::default()),
        });
        let mut warnings = Vec::from_iter(self.0.transport_warnings.iter().cloned().map(Warning::from));
        warnings.extend(self.0.no_data.map(NoData::warning));
        warnings.extend(self.0.config.users_warning(state.auth().is_enabled()));
        // Only an administrator may learn the names of other users.
        let access = state.auth().access(&request.call.caller);
        let is_root = access.is_ok_and(|access| access.check_root().is_ok());
        warnings.extend(self.0.certificates.warnings(is_root));
        if let Some(supervisor) = &self.0.config.supervisor {
            let backups = supervisor.backups.borrow();
            let shown = backups.problems.iter().map(|it| match &backups.hook_error {
                Some(private) if !is_root => it.replace(private, "only administrators see why"),
                _ => it.clone(),
            });
            warnings.extend(shown.map(|message| Warning::new(ErrorCode::BackupProblem, message)));
        }
        if is_root {
            warnings.extend(self.0.secrets.locked_warning(&state));
            warnings.extend(self.0.secrets.unsaved_recovery_key_warning(&state));
        }
        for warning in stall.into_iter().chain(warnings) {
            warning.append_to(response.metadata_mut().as_mut());
        }
        Ok(response)
    }

    pub async fn alarm(&self, request: Request<pb::AlarmRequest>) -> Reply<pb::AlarmResponse> {
        let caller = request.caller();
        if request.get_ref().action != i32::from(AlarmAction::Get) {
            request.describe(|request| {
                format!(
                    "{:?} {:?} of member {:x}",
                    request.action(),
                    request.alarm(),
                    request.member_id
                )
            });
            self.0
                .permit(|state| auth::check(state, &caller, |access| access.check_root()))
                .await?;
        }
        let request = request.into_inner();
        let kind = kind_of(request.alarm());
        let raised = match AlarmAction::try_from(request.action) {
            Ok(AlarmAction::Get) => return self.alarms(kind).await.map(Response::new),
            Ok(AlarmAction::Activate) => true,
            Ok(AlarmAction::Deactivate) => false,
            Err(_) => {
                return Err(Status::invalid_argument(format!(
                    "cfgstore: {} is not an action on alarms",
                    request.action
                )));
            }
        };
        let Some(kind) = kind else {
            // As in etcd, the alarm type NONE is a no-op.
            return Ok(Response::new(pb::AlarmResponse {
                header: Some(self.0.current_header()),
                alarms: Vec::new(),
            }));
        };
        let alarm = Alarm {
            kind,
            member_id: request.member_id,
        };
        let full = Alarm {
            kind: AlarmKind::DiskFull,
            ..alarm
        };
        // Clients see the disk alarm as NOSPACE, so clear it too. The leader raises it again if the disk is
        // still full.
        let is_disk = kind == AlarmKind::NoSpace && !raised && self.0.member.state().alarms().contains(&full);
        if is_disk {
            let change = Command::Alarm(AlarmChange { alarm: full, raised });
            self.0.propose(caller.clone(), change).await?;
        }
        let change = Command::Alarm(AlarmChange { alarm, raised });
        let Done { outcome, header } = self.0.propose(caller, change).await?;
        match outcome {
            Outcome::Alarm(alarm) => Ok(Response::new(pb::AlarmResponse {
                header: Some(header),
                alarms: alarm_members(alarm.iter().chain(is_disk.then_some(&full))),
            })),
            other => Err(mismatch(&other)),
        }
    }

    /// Does nothing, because no file becomes fragmented. The log frees its space when a snapshot covers it,
    /// and the checkpoint is rebuilt automatically when it grows too large.
    pub async fn defragment(&self, _: Request<pb::DefragmentRequest>) -> Reply<pb::DefragmentResponse> {
        // etcd's response has no header.
        Ok(Response::new(pb::DefragmentResponse::default()))
    }

    /// Hashes the state in cfgstore's own encoding. The result is comparable between members, but not with
    /// etcd.
    pub async fn hash(&self, request: Request<pb::HashRequest>) -> Reply<pb::HashResponse> {
        let state = self.0.serializable_as_root(&request.caller()).await?;
        let header = self.0.header(state.revision());
        let hash = self.0.long_work.run_cancellable(move |call| {
            // Start with a bucket name, like etcd. The hash of an empty store is then not 0, which JSON
            // responses would omit.
            let (mut hash, mut encoded) = (crc32c::crc32c(b"key"), Vec::new());
            for lease in state.leases() {
                codec::encode_lease(lease, &mut encoded);
                if let Some(session) = lease.session() {
                    encoded.extend(session.owner.to_le_bytes());
                }
            }
            for alarm in state.alarms() {
                codec::encode_alarm(alarm, &mut encoded);
            }
            for record in state.records_in_seq_order() {
                if call.is_cancelled() {
                    break;
                }
                codec::encode_record(&record, &mut encoded);
                hash = crc32c::crc32c_append(hash, &encoded);
                encoded.clear();
            }
            if let Some(tree) = state.tree() {
                encoded.extend(tree.zxid().to_le_bytes());
            }
            // The error only ends the scan of a cancelled call.
            let _ = codec::encode_nodes(&state, |node| {
                hash = crc32c::crc32c_append(hash, node);
                if call.is_cancelled() { Err(()) } else { Ok(()) }
            });
            crc32c::crc32c_append(hash, &encoded)
        });
        Ok(Response::new(pb::HashResponse {
            header: Some(header),
            hash: hash.await?,
        }))
    }

    pub async fn hash_kv(&self, request: Request<pb::HashKvRequest>) -> Reply<pb::HashKvResponse> {
        let revision = request.get_ref().revision;
        let state = self.0.serializable_as_root(&request.caller()).await?;
        let header = self.0.header(state.revision());
        let due = match self.0.compaction_hashes.of(revision) {
            Some(CompactionHash::Known(hash)) => return Ok(Response::new(hash_response(header, hash))),
            Some(CompactionHash::Due(before)) => Some(before),
            None => None,
        };
        let hash = self.0.long_work.run_cancellable(move |call| match due {
            Some(before) => hash_of_compaction(&before, revision, || call.is_cancelled()),
            None => hash_kv(&state, revision, || call.is_cancelled()),
        });
        let hash = hash.await?.map_err(errors::of_command)?;
        Ok(Response::new(hash_response(header, hash)))
    }

    pub async fn snapshot(
        &self,
        request: Request<pb::SnapshotRequest>,
    ) -> Reply<Streaming<pb::SnapshotResponse>> {
        let guard = Guard::new(&self.0, request.call(), |access| access.check_root()).await?;
        Ok(snapshot::start(&self.0).await?.map(|pieces| guard.stream(pieces)))
    }

    pub async fn move_leader(
        &self,
        request: Request<pb::MoveLeaderRequest>,
    ) -> Reply<pb::MoveLeaderResponse> {
        request.describe(|request| format!("member {:x}", request.target_id));
        self.0.serializable_as_root(&request.caller()).await?;
        let target = request.into_inner().target_id;
        if !self.0.member.status().is_leader {
            return Err(errors::not_leader());
        }
        if target != self.0.member_id {
            self.0
                .member
                .move_leader(target)
                .await
                .map_err(errors::of_membership)?;
        }
        // etcd's response has no header.
        Ok(Response::new(pb::MoveLeaderResponse::default()))
    }

    pub async fn downgrade(&self, request: Request<pb::DowngradeRequest>) -> Reply<pb::DowngradeResponse> {
        let request = request.into_inner();
        Err(match DowngradeAction::try_from(request.action) {
            // No downgrade is ever in progress. As in etcd, cancelling still succeeds.
            Ok(DowngradeAction::Cancel) => {
                return Ok(Response::new(pb::DowngradeResponse {
                    header: Some(self.0.current_header()),
                    version: ETCD_CLUSTER_VERSION.to_owned(),
                }));
            }
            Ok(DowngradeAction::Validate | DowngradeAction::Enable) => {
                if is_version(&request.version) {
                    // No older version reads the files of this one.
                    Status::invalid_argument("etcdserver: invalid downgrade target version")
                } else {
                    Status::invalid_argument("etcdserver: wrong downgrade target version format")
                }
            }
            Err(_) => Status::invalid_argument(format!(
                "cfgstore: {} is not an action on a downgrade",
                request.action
            )),
        })
    }
}

/// `major.minor` or `major.minor.patch`.
fn is_version(text: &str) -> bool {
    let parts: Vec<&str> = text.split('.').collect();
    let is_number = |part: &&str| !part.is_empty() && part.bytes().all(|byte| byte.is_ascii_digit());
    (2..=3).contains(&parts.len()) && parts.iter().all(is_number)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn alarms_are_spelled_as_go_prints_them() {
        let alarm = |member_id| pb::AlarmMember {
            member_id,
            alarm: pb::AlarmType::Nospace.into(),
        };
        assert_eq!(alarm_text(&alarm(12)), "memberID:12 alarm:NOSPACE ");
        assert_eq!(alarm_text(&alarm(0)), "alarm:NOSPACE ");
    }

    #[test]
    fn versions() {
        for version in ["3.5", "3.5.0", "10.20.30"] {
            assert!(is_version(version), "{version}");
        }
        for version in ["", "3", "3.", "3.x", "v3.5", "3.5.0.1"] {
            assert!(!is_version(version), "{version}");
        }
    }
}
