//! Estimates a statement's size after SQLite flattens its subqueries. Each reference to a column of a view, CTE or
//! subquery copies its expression, and each arm of a UNION ALL copies the outer SELECT. Twenty levels of `SELECT a + a
//! AS a FROM …` make a million copies.
//!
//! The estimate is an upper bound in bytes, based on tokens. A column with a known name is charged wherever that name
//! occurs. Any other column is charged for every name.

use std::collections::{BTreeMap, BTreeSet};

use super::units::{Item, Name, Units};
use crate::tokens::in_name;

/// How many column costs are tracked by name. Beyond that, the highest cost applies to all.
const TRACKED_COLUMNS_MAX: usize = 64;

/// How deeply names are counted in nested scalar subqueries.
const SUBQUERY_DEPTH_MAX: usize = 3;

/// A summary of a SELECT, for estimating the queries that read from it.
#[derive(Debug, Clone, Default)]
pub(super) struct Shape {
    /// Bytes of all columns.
    pub(super) total: u64,
    /// The number of compound arms after flattening.
    parts: u64,
    /// The total size of the columns that are expressions rather than plain names.
    expression_bytes: u64,
    /// The size of each such column, by name.
    columns: BTreeMap<Name, u64>,
    /// The size of the longest column whose name is unknown.
    any: u64,
    /// The size of the longest column. It applies to names that need quotes, because a column without AS is named by
    /// the text of its expression.
    max_cost: u64,
}

/// Whether a name needs quotes.
fn needs_quotes(name: &[u8]) -> bool {
    name.first().is_none_or(u8::is_ascii_digit) || !name.iter().copied().all(in_name)
}

impl Shape {
    /// The shape of a source that cannot be estimated.
    fn unbounded() -> Self {
        Self {
            total: u64::MAX,
            parts: u64::MAX,
            expression_bytes: u64::MAX,
            any: u64::MAX,
            max_cost: u64::MAX,
            ..Self::default()
        }
    }
    fn cost(&self, name: &[u8]) -> u64 {
        if needs_quotes(name) {
            return self.max_cost;
        }
        self.any.max(self.columns.get(name).copied().unwrap_or(0))
    }
    fn record_cost(&mut self, name: &Name, cost: u64) {
        self.max_cost = self.max_cost.max(cost);
        match self.columns.get_mut(name) {
            Some(known) => *known = cost.max(*known),
            None => drop(self.columns.insert(name.clone(), cost)),
        }
    }
    fn add(&mut self, name: Option<&Name>, cost: u64) {
        self.max_cost = self.max_cost.max(cost);
        match name {
            Some(name) => self.record_cost(name, cost),
            None => self.any = self.any.max(cost),
        }
        if self.columns.len() > TRACKED_COLUMNS_MAX {
            let max_cost = self.columns.values().copied().max().unwrap_or(0);
            self.any = self.any.max(max_cost);
            self.columns.clear();
        }
    }
}

/// Combines the shapes of several sources, any of which may have a column.
impl<'a> FromIterator<&'a Shape> for Shape {
    fn from_iter<T: IntoIterator<Item = &'a Shape>>(shapes: T) -> Self {
        let mut combined = Self::default();
        for shape in shapes {
            combined.any = combined.any.max(shape.any);
            combined.max_cost = combined.max_cost.max(shape.max_cost);
            for (name, cost) in &shape.columns {
                combined.record_cost(name, *cost);
            }
        }
        combined
    }
}

impl Units {
    /// The text's shape, given the shapes of the views.
    pub(super) fn shape(&self, views: &BTreeMap<Name, Shape>) -> Shape {
        if self.unbounded {
            return Shape::unbounded();
        }
        let mut unit_shapes: Vec<Option<Shape>> = vec![None; self.units.len()];
        let mut in_progress = vec![false; self.units.len()];
        let mut stack = vec![0];
        while let Some(top) = stack.last().copied() {
            if unit_shapes[top].is_some() {
                stack.pop();
                continue;
            }
            let is_revisit = std::mem::replace(&mut in_progress[top], true);
            let mut has_pending_dependency = false;
            for dependency in self.dependencies(top) {
                if unit_shapes[dependency].is_some() || self.encloses(dependency, top) {
                    continue;
                }
                // A cycle that is not a recursive CTE involves another definition of the same name.
                if is_revisit || in_progress[dependency] {
                    return Shape::unbounded();
                }
                stack.push(dependency);
                has_pending_dependency = true;
            }
            if !has_pending_dependency {
                unit_shapes[top] = Some(self.estimate(top, &unit_shapes, views));
                in_progress[top] = false;
                stack.pop();
            }
        }
        unit_shapes.swap_remove(0).unwrap_or_else(Shape::unbounded)
    }
    fn encloses(&self, outer: usize, inner: usize) -> bool {
        let mut ancestor = Some(inner);
        while let Some(unit) = ancestor {
            if unit == outer {
                return true;
            }
            ancestor = self.units[unit].above;
        }
        false
    }
    fn dependencies(&self, unit: usize) -> BTreeSet<usize> {
        let mut ids = BTreeSet::new();
        for part in &self.units[unit].parts {
            let items = part.items.iter().chain([&part.rest]);
            ids.extend(items.flat_map(|item| &item.units).chain(&part.from));
            let defined = part.tables.keys().filter_map(|name| self.defined.get(name));
            ids.extend(defined.flatten());
        }
        ids
    }
    fn estimate(
        &self,
        unit: usize,
        unit_shapes: &[Option<Shape>],
        views: &BTreeMap<Name, Shape>,
    ) -> Shape {
        let mut shape = Shape::default();
        let unit = &self.units[unit];
        // Columns are named by the first part that has any.
        let first = unit.parts.iter().find(|part| !part.items.is_empty());
        let has_star = unit
            .parts
            .iter()
            .any(|part| part.items.iter().any(|item| item.star));
        let select_count = unit
            .parts
            .iter()
            .filter(|part| !part.items.is_empty())
            .count();
        for part in &unit.parts {
            let mut sources: Vec<(&Shape, u32)> = Vec::new();
            for (name, times) in &part.tables {
                sources.extend(views.get(name).map(|view| (view, *times)));
                let ids = self.defined.get(name).into_iter().flatten();
                sources.extend(ids.filter_map(|id| Some((unit_shapes[*id].as_ref()?, *times))));
            }
            sources.extend(
                part.from
                    .iter()
                    .filter_map(|id| Some((unit_shapes[*id].as_ref()?, 1))),
            );
            let mut visible_columns: Shape = sources.iter().map(|(shape, _)| *shape).collect();
            let mut aliases = Shape::default();
            let mut sum: u64 = 0;
            for (at, item) in part.items.iter().enumerate() {
                let bytes = self.cost(item, &visible_columns, unit_shapes);
                sum = sum.saturating_add(bytes);
                if item.star {
                    for (source, _) in &sources {
                        if source.any > 0 {
                            shape.add(None, source.any);
                        }
                        shape.max_cost = shape.max_cost.max(source.max_cost);
                        for (name, bytes) in &source.columns {
                            shape.add(Some(name), *bytes);
                        }
                        sum = sum.saturating_add(source.expression_bytes);
                        shape.expression_bytes = shape
                            .expression_bytes
                            .saturating_add(source.expression_bytes);
                    }
                    continue;
                }
                if item.tokens <= 1 && bytes == item.length {
                    // Copying a plain name adds nothing.
                    continue;
                }
                shape.expression_bytes = shape.expression_bytes.saturating_add(bytes);
                shape.max_cost = shape.max_cost.max(bytes);
                if let Some(name) = &item.last {
                    // Its own name may be used even if other columns are named by position.
                    aliases.add(Some(name), bytes);
                    shape.add(Some(name), bytes);
                }
                let position = first.and_then(|first| first.items.get(at));
                let is_position_known = !has_star || (select_count == 1 && unit.named.is_empty());
                match (unit.named.get(at), position) {
                    (Some(name), _) if is_position_known => shape.add(Some(name), bytes),
                    (None, Some(first)) if is_position_known && unit.named.is_empty() => {
                        if let Some(name) = &first.last {
                            shape.add(Some(name), bytes);
                        }
                    }
                    _ => shape.add(None, bytes),
                }
            }
            // Clauses after the column list may refer to its aliases.
            visible_columns = [&visible_columns, &aliases].into_iter().collect();
            sum = sum.saturating_add(self.cost(&part.rest, &visible_columns, unit_shapes));
            let mut parts: u64 = 1;
            for (source, times) in &sources {
                parts = parts.saturating_mul(source.parts.max(1).saturating_pow(*times));
            }
            sum = sum.saturating_mul(parts);
            for (source, times) in &sources {
                let copies = (parts / source.parts.max(1)).saturating_mul(u64::from(*times));
                sum = sum.saturating_add(source.total.saturating_mul(copies));
            }
            shape.parts = shape
                .parts
                .saturating_add(if part.items.is_empty() { 0 } else { parts });
            shape.total = shape.total.saturating_add(sum);
        }
        shape
    }
    /// Whether a name occurs in a SELECT or its subqueries.
    fn occurs_in(&self, name: &Name, unit: usize) -> bool {
        let unit = &self.units[unit];
        self.positions.get(name).is_some_and(|positions| {
            let next = positions.partition_point(|at| *at < unit.from);
            positions.get(next).is_some_and(|at| *at < unit.to)
        })
    }
    /// How often an outer column occurs in an expanded scalar subquery. `None` if it occurs in a source of the
    /// subquery, which may be copied anywhere.
    fn copies(
        &self,
        id: usize,
        name: &Name,
        unit_shapes: &[Option<Shape>],
        levels: usize,
    ) -> Option<u64> {
        if !self.occurs_in(name, id) {
            return Some(0);
        }
        let is_inner_use = |inner: usize| self.encloses(id, inner) && self.occurs_in(name, inner);
        let defined = self.defined.values().flatten();
        if levels == 0 || defined.copied().any(is_inner_use) {
            return None;
        }
        let mut sum: u64 = 0;
        for part in &self.units[id].parts {
            if part.from.iter().any(|source| self.occurs_in(name, *source)) {
                return None;
            }
            // Clauses after the column list may refer to its aliases, which copies their expressions.
            let aliases: BTreeSet<&Name> = part
                .items
                .iter()
                .filter_map(|item| item.last.as_ref())
                .collect();
            let mut inner = part.rest.units.iter();
            if inner.any(|inner| aliases.iter().any(|name| self.occurs_in(name, *inner))) {
                return None;
            }
            let alias_uses = part
                .rest
                .names
                .iter()
                .filter(|(name, _)| aliases.contains(name))
                .fold(1u64, |sum, (_, times)| sum.saturating_add(*times));
            for item in part.items.iter().chain([&part.rest]) {
                let times = item.names.get(name).copied().unwrap_or(0);
                sum = sum.saturating_add(times.saturating_mul(alias_uses));
                for inner in &item.units {
                    let times = self.copies(*inner, name, unit_shapes, levels - 1)?;
                    sum = sum.saturating_add(times.saturating_mul(alias_uses));
                }
            }
        }
        let parts = unit_shapes[id]
            .as_ref()
            .map_or(1, |shape| shape.parts.max(1));
        Some(sum.saturating_mul(parts))
    }
    /// The size of an item with all referenced columns expanded. If a subquery's references cannot be counted, each of
    /// its expanded bytes counts as a reference.
    fn cost(&self, item: &Item, visible_columns: &Shape, unit_shapes: &[Option<Shape>]) -> u64 {
        let mut sum = item.length;
        for (name, times) in &item.names {
            // The alias after AS is not a reference.
            let is_own_alias = item.alias && item.last.as_ref() == Some(name);
            let times = times.saturating_sub(u64::from(is_own_alias));
            sum = sum.saturating_add(visible_columns.cost(name).saturating_mul(times));
        }
        for id in &item.units {
            let Some(subquery) = &unit_shapes[*id] else {
                continue;
            };
            let mut cost_per_byte = visible_columns.any;
            for (name, cost) in &visible_columns.columns {
                match self.copies(*id, name, unit_shapes, SUBQUERY_DEPTH_MAX) {
                    Some(times) => sum = sum.saturating_add(cost.saturating_mul(times)),
                    None => cost_per_byte = cost_per_byte.max(*cost),
                }
            }
            sum = sum.saturating_add(subquery.total.saturating_mul(cost_per_byte.max(1)));
        }
        sum
    }
}

/// The shapes of views by name, with everything that the views refer to.
pub(super) fn shapes(views: &BTreeMap<Name, Units>) -> BTreeMap<Name, Shape> {
    let mut view_shapes: BTreeMap<Name, Shape> = BTreeMap::new();
    let mut in_progress: BTreeSet<&Name> = BTreeSet::new();
    for name in views.keys() {
        let mut stack = vec![name];
        while let Some(top) = stack.last().copied() {
            let Some(units) = views.get(top).filter(|_| !view_shapes.contains_key(top)) else {
                stack.pop();
                continue;
            };
            let is_first_visit = in_progress.insert(top);
            let parts = units.units.iter().flat_map(|unit| &unit.parts);
            let tables: BTreeSet<&Name> = parts.flat_map(|part| part.tables.keys()).collect();
            let mut has_pending_dependency = false;
            for dependency in tables.into_iter().filter(|name| *name != top) {
                let Some((dependency, _)) = views.get_key_value(dependency) else {
                    continue;
                };
                if view_shapes.contains_key(dependency) {
                    continue;
                }
                if in_progress.contains(dependency) || !is_first_visit {
                    // SQLite rejects circular views.
                    view_shapes.insert(dependency.clone(), Shape::unbounded());
                } else {
                    stack.push(dependency);
                    has_pending_dependency = true;
                }
            }
            if !has_pending_dependency {
                let shape = units.shape(&view_shapes);
                view_shapes.entry(top.clone()).or_insert(shape);
                stack.pop();
            }
        }
    }
    view_shapes
}
