//! Queries the local WMI service through COM.

use std::marker::PhantomData;
use std::time::Duration;

use windows::Win32::Foundation::{DISP_E_TYPEMISMATCH, E_NOINTERFACE};
use windows::Win32::System::Com::{
    CLSCTX_INPROC_SERVER, COINIT_MULTITHREADED, CoCreateInstance, CoInitializeEx, CoSetProxyBlanket,
    CoUninitialize, EOAC_NONE, RPC_C_AUTHN_LEVEL_PKT_PRIVACY, RPC_C_IMP_LEVEL_IMPERSONATE,
};
use windows::Win32::System::Ole::{SafeArrayGetElement, SafeArrayGetLBound, SafeArrayGetUBound};
use windows::Win32::System::Variant::{
    VAR_CHANGE_FLAGS, VARENUM, VARIANT, VT_ARRAY, VT_BOOL, VT_BSTR, VT_EMPTY, VT_I4, VT_NULL,
    VariantChangeTypeEx,
};
use windows::Win32::System::Wmi::{
    CIM_FLAG_ARRAY, CIM_UINT32, IEnumWbemClassObject, IWbemLocator, IWbemServices, WBEM_E_TIMED_OUT,
    WBEM_FLAG_CONNECT_USE_MAX_WAIT, WBEM_FLAG_FORWARD_ONLY, WBEM_FLAG_RETURN_IMMEDIATELY, WBEM_S_TIMEDOUT,
    WbemLocator,
};
use windows::core::{BSTR, HRESULT, HSTRING, IUnknown, Result};

const LOCALE_INVARIANT: u32 = 0x7f;
const RPC_C_AUTHN_WINNT: u32 = 10;
const RPC_C_AUTHZ_NONE: u32 = 0;

/// Keeps COM initialized on the thread that created it.
struct Apartment(PhantomData<*const ()>);

impl Drop for Apartment {
    fn drop(&mut self) {
        // SAFETY: this thread has initialized COM, and has released its objects.
        unsafe { CoUninitialize() };
    }
}

/// A running query. Dropping it cancels the query; the fields are released in this order.
pub(crate) struct Query {
    rows: IEnumWbemClassObject,
    _services: IWbemServices,
    _apartment: Apartment,
}

impl Query {
    /// Starts a query in `root\cimv2`. Windows limits the time for connecting to two minutes.
    pub(crate) fn start(query: &str) -> Result<Self> {
        let (namespace, none) = (BSTR::from(r"root\cimv2"), BSTR::new());
        // SAFETY: COM is initialized first, and stays so until the objects are released.
        unsafe {
            CoInitializeEx(None, COINIT_MULTITHREADED).ok()?;
            let apartment = Apartment(PhantomData);
            let locator: IWbemLocator = CoCreateInstance(&WbemLocator, None, CLSCTX_INPROC_SERVER)?;
            let services = locator.ConnectServer(
                &namespace,
                &none,
                &none,
                &none,
                WBEM_FLAG_CONNECT_USE_MAX_WAIT.0,
                &none,
                None,
            )?;
            allow_impersonation((&services).into())?;
            let flags = WBEM_FLAG_FORWARD_ONLY | WBEM_FLAG_RETURN_IMMEDIATELY;
            let rows = services.ExecQuery(&"WQL".into(), &query.into(), flags, None)?;
            allow_impersonation((&rows).into())?;
            Ok(Self { rows, _services: services, _apartment: apartment })
        }
    }

    /// Returns a column of the next row, or `None` after the last. NULL is empty.
    pub(crate) fn next_value(&self, column: &str, timeout: Duration) -> Result<Option<String>> {
        let (mut row, mut count) = ([None], 0);
        // SAFETY: COM is initialized.
        let status = unsafe {
            self.rows.Next(timeout.as_millis().try_into().unwrap_or(i32::MAX), &mut row, &mut count)
        };
        if status.0 == WBEM_S_TIMEDOUT.0 {
            return Err(HRESULT(WBEM_E_TIMED_OUT.0).into());
        }
        status.ok()?;
        let [Some(row)] = row else { return Ok(None) };
        let (mut value, mut cim_type) = (VARIANT::default(), 0);
        // SAFETY: the outputs are valid, and the variant is empty.
        unsafe { row.Get(&HSTRING::from(column), 0, &mut value, Some(&mut cim_type), None) }?;
        text(&value, cim_type & !CIM_FLAG_ARRAY.0).map(Some)
    }
}

/// Providers work with the caller's rights, which by default they may not use.
fn allow_impersonation(proxy: &IUnknown) -> Result<()> {
    let (level, impersonation) = (RPC_C_AUTHN_LEVEL_PKT_PRIVACY, RPC_C_IMP_LEVEL_IMPERSONATE);
    // SAFETY: the interface is valid, and `None` selects this process's account.
    let result = unsafe {
        CoSetProxyBlanket(
            proxy,
            RPC_C_AUTHN_WINNT,
            RPC_C_AUTHZ_NONE,
            None,
            level,
            impersonation,
            None,
            EOAC_NONE,
        )
    };
    // An object within this process has no proxy.
    result.or_else(|error| if error.code() == E_NOINTERFACE { Ok(()) } else { Err(error) })
}

fn text(value: &VARIANT, cim_type: i32) -> Result<String> {
    // SAFETY: each arm reads the field that the variant's type selects.
    unsafe {
        let data = &value.Anonymous.Anonymous.Anonymous;
        match value.vt() {
            VT_EMPTY | VT_NULL => Ok(String::new()),
            VT_BOOL => Ok(u8::from(data.boolVal.as_bool()).to_string()),
            // WMI passes these as signed numbers.
            VT_I4 if cim_type == CIM_UINT32.0 => Ok(data.lVal.cast_unsigned().to_string()),
            kind if kind.contains(VT_ARRAY) => array_text(value, cim_type),
            _ => {
                let mut text = VARIANT::default();
                VariantChangeTypeEx(&mut text, value, LOCALE_INVARIANT, VAR_CHANGE_FLAGS(0), VT_BSTR)?;
                Ok(String::from_utf16_lossy(&text.Anonymous.Anonymous.Anonymous.bstrVal))
            }
        }
    }
}

/// # Safety
///
/// `value` must hold an array.
unsafe fn array_text(value: &VARIANT, cim_type: i32) -> Result<String> {
    // SAFETY: the array has one dimension, and an element of up to 8 bytes fits into the variant that then owns it.
    unsafe {
        let array = value.Anonymous.Anonymous.Anonymous.parray;
        if !array.as_ref().is_some_and(|array| array.cDims == 1 && array.cbElements <= 8) {
            return Err(DISP_E_TYPEMISMATCH.into());
        }
        let items = (SafeArrayGetLBound(array, 1)?..=SafeArrayGetUBound(array, 1)?).map(|index| {
            let mut item = VARIANT::default();
            let fields = &mut *item.Anonymous.Anonymous;
            SafeArrayGetElement(array, &index, (&raw mut fields.Anonymous).cast())?;
            fields.vt = VARENUM(value.vt().0 & !VT_ARRAY.0);
            text(&item, cim_type)
        });
        Ok(items.collect::<Result<Vec<_>>>()?.join(", "))
    }
}
