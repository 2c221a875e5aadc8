//! The comparison of a node with its copy.

use cfgstore_client::zookeeper::NodeStat;
use cfgstore_zookeeper::Stat;

/// The fields of a Stat that identify the state of a node.
#[derive(Clone, Copy)]
pub struct Version {
    /// The time distinguishes the nodes of different ensembles, whose zxids often coincide.
    created: (i64, i64),
    mzxid: i64,
    pzxid: i64,
    aversion: i32,
    /// Twice the number of children that were ever created. The summands differ in the copy, which lacks the
    /// ephemeral children.
    creations: i32,
}

/// The most significant way in which two versions differ.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Difference {
    None,
    /// Children were deleted. Expiring sessions cause this even after all clients have stopped.
    FewerChildren,
    /// The data or the ACL was set, or a child was created.
    Written,
    /// Another node has taken the path.
    Recreated,
}

impl Version {
    pub fn of(stat: &NodeStat) -> Version {
        Version {
            created: (stat.czxid, stat.ctime),
            mzxid: stat.mzxid,
            pzxid: stat.pzxid,
            aversion: stat.aversion,
            creations: stat.cversion.wrapping_add(stat.num_children),
        }
    }

    pub fn difference(&self, other: &Version) -> Difference {
        if self.created != other.created {
            Difference::Recreated
        } else if (self.mzxid, self.aversion) != (other.mzxid, other.aversion) {
            Difference::Written
        } else if self.pzxid == other.pzxid {
            // The counter is not compared, because the cluster keeps its own if that is higher.
            Difference::None
        } else if self.creations == other.creations {
            Difference::FewerChildren
        } else {
            Difference::Written
        }
    }
}

pub fn node_stat(stat: &Stat) -> NodeStat {
    NodeStat {
        czxid: stat.czxid,
        mzxid: stat.mzxid,
        pzxid: stat.pzxid,
        ctime: stat.ctime,
        mtime: stat.mtime,
        version: stat.version,
        cversion: stat.cversion,
        aversion: stat.aversion,
        num_children: stat.num_children,
    }
}
