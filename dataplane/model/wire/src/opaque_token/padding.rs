//! Pads a token's content with a one bit and zeros. The whole token then has the length of one of AWS's: 152 bytes plus
//! or minus a multiple of 16.

use super::layout::OVERHEAD;

const BLOCK: usize = 16;
const AWS_TOKEN_LENGTH: usize = 152;
const PADDING_START: u8 = 0x80;

/// The length of `content` bytes after padding.
pub(super) const fn padded_len(content: usize) -> usize {
    // The remainder of the padded content's length that gives the token AWS's length.
    const REMAINDER: usize = (AWS_TOKEN_LENGTH + BLOCK * OVERHEAD - OVERHEAD) % BLOCK;
    let marked = content + 1;
    marked + (REMAINDER + BLOCK - marked % BLOCK) % BLOCK
}

/// Pads the content that starts at `start`.
pub(super) fn pad(buffer: &mut Vec<u8>, start: usize) {
    let len = start + padded_len(buffer.len() - start);
    buffer.push(PADDING_START);
    buffer.resize(len, 0);
}

/// Removes the padding; `None` if there is none.
pub(super) fn unpad(content: &mut Vec<u8>) -> Option<()> {
    let mark = content.iter().rposition(|&byte| byte != 0)?;
    (content[mark] == PADDING_START).then(|| content.truncate(mark))
}
