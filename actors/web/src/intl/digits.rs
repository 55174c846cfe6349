//! Parses numbers, and rounds them as ECMA-402's digit options say.

use fixed_decimal::{Decimal, RoundingIncrement, SignedRoundingMode, UnsignedRoundingMode};
use serde::Deserialize;

use super::unsupported;
use crate::call::{Error, text};

/// The limit for the digits and for the exponent of a number. It keeps all magnitudes within an `i16`.
const DIGITS_MAX: usize = 2000;

/// Reads a number as JavaScript prints it, such as `-1.5e+21`.
pub(super) fn parse(number: &[u8]) -> Result<Decimal, Error> {
    let number = text(number)?;
    let (digits, exponent) = number.split_once(['e', 'E']).unwrap_or((number, "0"));
    let exponent = exponent.parse::<i16>().ok().filter(|exponent| {
        digits.len().max(exponent.unsigned_abs().into()) <= DIGITS_MAX
            && !digits.contains(['e', 'E'])
    });
    let parsed =
        exponent.and_then(|exponent| Some((Decimal::try_from_str(digits).ok()?, exponent)));
    let invalid = || {
        Error::range_error(format!(
            "Intl formats decimal numbers of up to {DIGITS_MAX} digits"
        ))
    };
    let (mut number, exponent) = parsed.ok_or_else(invalid)?;
    number.multiply_pow10(exponent);
    Ok(number)
}

/// The digit options, with the names of `resolvedOptions()`.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(super) struct Digits {
    minimum_integer_digits: u8,
    minimum_fraction_digits: u8,
    maximum_fraction_digits: Option<u8>,
    minimum_significant_digits: u8,
    maximum_significant_digits: Option<u8>,
    rounding_increment: Option<u16>,
    rounding_mode: String,
    rounding_priority: String,
    trailing_zero_display: String,
}

impl Digits {
    pub(super) fn round(&self, mut number: Decimal) -> Result<Decimal, Error> {
        let fraction_position = -i16::from(self.maximum_fraction_digits.unwrap_or(3));
        let last_significant =
            |number: &Decimal, digits: u8| number.nonzero_magnitude_start() + 1 - i16::from(digits);
        let significant_position = self
            .maximum_significant_digits
            .map(|digits| last_significant(&number, digits))
            .filter(|position| match self.rounding_priority.as_str() {
                "morePrecision" => *position <= fraction_position,
                "lessPrecision" => *position > fraction_position,
                _ => true,
            });
        let (zeros, increment) = self.increment()?;
        let position = significant_position.unwrap_or(fraction_position + zeros);
        number.round_with_mode_and_increment(position, self.mode(), increment);
        number.trim_start();
        number.trim_end();
        number.pad_start(self.minimum_integer_digits.into());
        let pad_position = match significant_position {
            Some(_) => last_significant(&number, self.minimum_significant_digits),
            None => -i16::from(self.minimum_fraction_digits),
        };
        number.pad_end(pad_position.min(0));
        if self.trailing_zero_display == "stripIfInteger" {
            number.trim_end_if_integer();
        }
        Ok(number)
    }

    /// Splits an increment such as 500 into its number of zeros and the rest.
    fn increment(&self) -> Result<(i16, RoundingIncrement), Error> {
        let mut zeros = 0;
        let mut rest = self.rounding_increment.unwrap_or(1);
        while rest >= 10 && rest.is_multiple_of(10) {
            zeros += 1;
            rest /= 10;
        }
        let increment = match rest {
            1 => RoundingIncrement::MultiplesOf1,
            2 => RoundingIncrement::MultiplesOf2,
            5 => RoundingIncrement::MultiplesOf5,
            25 => RoundingIncrement::MultiplesOf25,
            _ => return Err(unsupported("roundingIncrement")),
        };
        Ok((zeros, increment))
    }

    fn mode(&self) -> SignedRoundingMode {
        use SignedRoundingMode::{Ceil, Floor, HalfCeil, HalfFloor, Unsigned};
        match self.rounding_mode.as_str() {
            "ceil" => Ceil,
            "floor" => Floor,
            "halfCeil" => HalfCeil,
            "halfFloor" => HalfFloor,
            "expand" => Unsigned(UnsignedRoundingMode::Expand),
            "trunc" => Unsigned(UnsignedRoundingMode::Trunc),
            "halfTrunc" => Unsigned(UnsignedRoundingMode::HalfTrunc),
            "halfEven" => Unsigned(UnsignedRoundingMode::HalfEven),
            _ => Unsigned(UnsignedRoundingMode::HalfExpand),
        }
    }
}
