//! For service discovery: which instances a look-up wants, and the random choice of one of them by weight.

use super::Instance;

/// The criteria for a look-up of a service's instances.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Query {
    /// The name of the service.
    pub name: String,
    /// An instance must have all of them.
    pub tags: Vec<String>,
    /// Includes critical instances.
    pub all: bool,
    /// Empty for the host's own data centre.
    pub datacenter: String,
    /// Tries the remaining data centres in their order if this one has no such instance.
    pub fallback: bool,
}

impl Query {
    /// Returns whether an instance of the service has the tags and the health that are wanted.
    pub fn matches(&self, instance: &Instance) -> bool {
        (self.all || instance.is_healthy()) && self.tags.iter().all(|tag| instance.has_tag(tag))
    }
}

/// The weights of a list of instances, prepared for many choices.
#[derive(Clone, Debug, Default)]
pub struct Choice {
    /// For each instance, the sum of the weights up to and including its own. The weights 2, 0 and 3 give `[2, 2, 5]`,
    /// so the points 0 and 1 choose the first instance, and 2 to 4 the third.
    cumulative_weights: Vec<u64>,
    /// Every weight is 1, which is the default. A choice then needs no search.
    is_uniform: bool,
}

impl Choice {
    /// Prepares the weights. A weight of 0 makes an instance the last resort: if no instance has a weight, all healthy
    /// ones are equal.
    pub fn of(instances: &[Instance]) -> Choice {
        let has_weights = instances.iter().any(|instance| instance.weight() > 0);
        let mut cumulative_weights = Vec::with_capacity(instances.len());
        let mut sum = 0;
        for instance in instances {
            sum += if has_weights {
                u64::from(instance.weight())
            } else {
                u64::from(instance.is_healthy())
            };
            cumulative_weights.push(sum);
        }
        // The running sums are 1, 2, 3 and so on exactly if every weight is 1.
        let is_uniform = cumulative_weights.iter().copied().eq(1..=sum);
        Choice {
            cumulative_weights,
            is_uniform,
        }
    }

    /// Returns the position of an instance for a uniformly random number, or `None` if none is healthy.
    #[inline]
    pub fn pick(&self, random: u64) -> Option<usize> {
        let total = *self.cumulative_weights.last().filter(|total| **total > 0)?;
        // This scales the random number to `0..total`.
        let point = ((u128::from(random) * u128::from(total)) >> 64) as u64;
        Some(if self.is_uniform {
            point as usize
        } else {
            self.cumulative_weights.partition_point(|end| *end <= point)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn counts(instances: &[(&str, u16, u16)]) -> Vec<usize> {
        let instance = |(status, passing, warning): &(&str, u16, u16)| {
            serde_json::from_value(serde_json::json!({
                "service": "s", "id": "i", "host": "h", "address": "a", "port": 1, "status": status,
                "weights": {"passing": passing, "warning": warning},
            }))
            .unwrap()
        };
        let choice = Choice::of(&Vec::from_iter(instances.iter().map(instance)));
        let mut counts = vec![0; instances.len()];
        for position in (0..64u64).filter_map(|step| choice.pick(step << 58)) {
            counts[position] += 1;
        }
        counts
    }

    #[test]
    fn instances_are_chosen_by_the_weight_of_their_state() {
        let mixed = [
            ("passing", 3, 1),
            ("critical", 9, 9),
            ("warning", 9, 1),
            ("warning", 9, 0),
        ];
        assert_eq!(counts(&mixed), [48, 0, 16, 0]);
        assert_eq!(
            counts(&[("warning", 1, 0), ("critical", 1, 1), ("warning", 5, 0)]),
            [32, 0, 32]
        );
        assert_eq!(counts(&[("passing", 1, 1); 4]), [16; 4]);
        assert_eq!(counts(&[("passing", 2, 1), ("critical", 1, 1)]), [64, 0]);
        assert_eq!(counts(&[("critical", 1, 1)]), [0]);
    }
}
