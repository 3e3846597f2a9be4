use proptest::prelude::*;

use super::*;

fn framed(body: &[u8]) -> Vec<u8> {
    let mut bytes = i32::try_from(body.len()).expect("small").to_be_bytes().to_vec();
    bytes.extend_from_slice(body);
    bytes
}

#[test]
fn declared_size_is_not_allocated_before_data_arrives() {
    let mut frames = Frames::new(104_857_600);
    frames.buffer_for_read().extend_from_slice(&104_857_600_i32.to_be_bytes());
    assert_eq!(frames.next_frame(), Ok(None));
    let capacity = frames.buffer_for_read().capacity();
    assert!(capacity <= FIRST_STEP, "{capacity}");
}

#[test]
fn second_large_frame_is_allocated_up_front() {
    let mut frames = Frames::new(1 << 20);
    let large = framed(&vec![7; 200_000]);
    frames.buffer_for_read().extend_from_slice(&large);
    assert_eq!(frames.next_frame().expect("valid").expect("whole").len(), 200_000);
    frames.buffer_for_read().extend_from_slice(&large[..10]);
    assert_eq!(frames.required_capacity(), large.len() + MIN_READ_BYTES);
}

#[test]
fn one_read_takes_a_large_frame_that_follows_another() {
    let mut frames = Frames::new(1 << 20);
    assert_eq!(frames.ahead(), None);
    let large = framed(&vec![7; 70_000]);
    frames.buffer_for_read().extend_from_slice(&large);
    let first = frames.next_frame().expect("valid").expect("whole");
    assert!(frames.is_released(), "the buffer must not pin the first frame's memory");
    let capacity = frames.ahead().expect("preallocates after a large frame");
    frames.preallocate(capacity);
    let buffer = frames.buffer_for_read();
    assert!(buffer.capacity() > large.len() && buffer.capacity() < large.len() + 1024, "{}", buffer.capacity());
    let at = buffer.as_ptr();
    buffer.extend_from_slice(&large);
    let second = frames.next_frame().expect("valid").expect("whole");
    assert_eq!(second.as_ptr(), at.wrapping_add(PREFIX_LEN), "it was not copied");
    assert_eq!(first, second);
    // A run of small frames turns preallocation off.
    for _ in 0..4 {
        frames.buffer_for_read().extend_from_slice(&framed(b"abcdefghij"));
        assert!(frames.next_frame().expect("valid").is_some());
    }
    assert_eq!(frames.ahead(), None);
}

#[test]
fn small_frames_share_a_buffer_until_idle() {
    let mut frames = Frames::new(1 << 20);
    assert!(frames.is_released());
    let mut kept = Vec::new();
    for _ in 0..1_000 {
        frames.buffer_for_read().extend_from_slice(&framed(b"abcdefghij"));
        kept.push(frames.next_frame().expect("valid").expect("whole"));
    }
    let capacity = frames.buffer.capacity();
    assert!((1..=Frames::FIRST_READ).contains(&capacity), "{capacity}");
    frames.release();
    assert!(frames.is_released());
}

#[test]
fn small_frames_that_are_dropped_need_one_small_buffer() {
    let mut frames = Frames::new(1 << 20);
    for _ in 0..1_000 {
        frames.buffer_for_read().extend_from_slice(&framed(b"abcdefghij"));
        assert!(frames.next_frame().expect("valid").is_some());
    }
    assert_eq!(frames.shared, 2 * INITIAL_CAPACITY);
}

#[test]
fn queued_frames_are_read_together() {
    let mut frames = Frames::new(1 << 20);
    let stream = framed(&[7; 1_150]).repeat(500);
    let (mut rest, mut reads) = (&stream[..], 0);
    while !rest.is_empty() {
        let buffer = frames.buffer_for_read();
        let n = rest.len().min(buffer.capacity() - buffer.len());
        buffer.extend_from_slice(&rest[..n]);
        rest = &rest[n..];
        reads += 1;
        while frames.next_frame().expect("valid").is_some() {}
    }
    assert!(reads < 100, "{reads}");
}

#[test]
fn a_frame_that_trickles_in_is_not_copied_at_every_read() {
    let mut frames = Frames::new(1 << 20);
    frames.buffer_for_read().extend_from_slice(&1_000_000_i32.to_be_bytes());
    let mut moved = 0;
    for _ in 0..10_000 {
        let before = frames.buffer.capacity();
        frames.buffer_for_read().extend_from_slice(&[0; 64]);
        moved += usize::from(frames.buffer.capacity() != before);
    }
    assert!(moved <= 10, "{moved}");
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    /// However the stream is split into reads, the frames are the same and the buffer size stays proportional.
    #[test]
    fn read_boundaries_do_not_matter(
        bodies in prop::collection::vec(prop::collection::vec(any::<u8>(), 10..20_000), 1..5),
        read_sizes in prop::collection::vec(1_usize..15_000, 1..40),
    ) {
        let stream: Vec<u8> = bodies.iter().flat_map(|body| framed(body)).collect();
        let mut frames = Frames::new(1 << 20);
        let mut out = Vec::new();
        let mut rest = stream.as_slice();
        let mut read_sizes = read_sizes.iter().cycle();
        while !rest.is_empty() {
            let buffer = frames.buffer_for_read();
            let spare = buffer.capacity() - buffer.len();
            prop_assert!(spare > 0);
            prop_assert!(buffer.capacity() <= Frames::FIRST_READ.max(2 * buffer.len()).max(2 * 20_004) + MIN_READ_BYTES);
            let n = rest.len().min(*read_sizes.next().expect("cycle")).min(spare);
            buffer.extend_from_slice(&rest[..n]);
            rest = &rest[n..];
            while let Some(frame) = frames.next_frame().expect("valid") {
                out.push(frame.to_vec());
            }
        }
        prop_assert_eq!(out, bodies);
    }
}
